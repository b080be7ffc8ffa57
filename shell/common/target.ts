/**
 * The options that tell a command which cluster to use and how long to wait for it.
 *
 * @module
 */
import type { TlsOptions } from "../../mod.ts";
import type { InternalClerkOptions } from "../../kv/internal.ts";
import {
  cleartextProblem,
  defaultAddress,
  readServers,
  readTls,
  realClock,
  sleep,
  TlsFiles,
  tokenFormProblem,
  trimToken,
} from "../../raft/internal.ts";
import { UsageError } from "./failure.ts";
import { type Flags, milliseconds, type Option } from "./command.ts";
import type { Output } from "./output.ts";

/** How to connect to a cluster. */
export interface ClusterTarget {
  /** Addresses of the cluster's nodes, `HOST:PORT`. */
  readonly servers: readonly string[];
  /** The cluster's name. Nodes of another cluster refuse every call. By default, any cluster is accepted. */
  readonly clusterName?: string;
  /** Files for TLS; none by default. */
  readonly tls?: TlsOptions | undefined;
  /** The caller's access token, for a cluster that requires one. */
  readonly token?: string | undefined;
  /** Timeout of one call in milliseconds; null for none. */
  readonly timeoutMs: number | null;
  /** Receives results and messages. */
  readonly output: Output;
  /** Whether a child process may read standard input; false by default. */
  readonly stdinIsFree?: boolean;
  /** Whether `servers` are the addresses of a sharded store's controller. Defaults to false. */
  readonly isSharded?: boolean;
  /** The cluster's nodes, if this shell has started them. */
  readonly localNodes?: LocalNodes;
  /** Set if this process has opened the store with `--data`. */
  readonly offline?: OfflineStore;
}

/** A stopped node's store, and the options with which a client in this process reaches it. */
interface OfflineStore extends Required<Pick<InternalClerkOptions, "network" | "ownNode">> {
  /** The data directory, as the user wrote it. */
  readonly directory: string;
}

/** The node processes that a shell has started. */
export interface LocalNodes {
  /** Names of all nodes. */
  readonly ids: readonly string[];
  /** Names of the nodes that are not running. */
  readonly stoppedIds: readonly string[];
  /** The first running node, whose web pages the shell suggests; null if all are stopped. */
  readonly pages: { readonly id: string; readonly status: string; readonly api: string | undefined } | null;
  /** Stops a node, gracefully unless `kill` is set. Does nothing if the node is not running. */
  stopNode(id: string, options: { readonly kill: boolean }): Promise<void>;
  /** Stops a node if it is running, starts it, and waits until it is listening. */
  restartNode(id: string): Promise<void>;
}

/** The authentication options that every command accepts: certificates and an access token. */
export const identityOptions: readonly Option[] = [
  ["--tls-cert <file:file>", "Use TLS with this certificate (PEM); see: balsa tls init"],
  ["--tls-key <file:file>", "The certificate's private key"],
  ["--tls-ca <file:file>", "The certificate of the cluster's certificate authority"],
  ["--token <token:string>", "Token from balsa token add; use BALSA_TOKEN to hide it from other users"],
];

/**
 * Reads the flags for TLS, and checks their files. Otherwise a key that was given in place of a path would reach the
 * command line of a child process, which every user can see.
 */
export function readCheckedTls(flags: Flags): TlsOptions | undefined {
  const tls = readTls(flags);
  if (tls !== undefined) new TlsFiles(tls);
  return tls;
}

/** Reads the TLS files and the access token from a command's flags. */
export function readIdentity(
  flags: Flags,
  servers: readonly string[],
): { readonly tls: TlsOptions | undefined; readonly token: string | undefined } {
  const tls = readTls(flags);
  const text = flags.text("token");
  if (text === null) return { tls, token: undefined };
  const token = trimToken(text);
  const formProblem = tokenFormProblem(token);
  if (formProblem !== null) throw new UsageError(`Cannot use the token: ${formProblem}`);
  const problem = cleartextProblem(servers, tls);
  if (problem === null) return { tls, token };
  throw new UsageError(`Cannot use the token: ${problem}; add --tls-cert, --tls-key and --tls-ca`);
}

/** Default address of the first server of `balsa start`, and of a single `balsa node`. */
export const localCluster = defaultAddress;
/** Default address of the first server of `balsa shards start`. */
export const localShards = "127.0.0.1:7101";

/** The `--timeout` option. */
export const timeoutOption: Option = [
  "--timeout <time:string>",
  "Give up after this time, such as 5s; by default, key operations and membership changes have no timeout",
];

/** The options that select a cluster and a timeout. */
export const targetOptions: readonly Option[] = [
  ["--servers <addresses:string>", `Addresses of some nodes: HOST:PORT,HOST:PORT,…; ${localCluster} by default`],
  ["--cluster <name:string>", "The cluster's name; nodes of another cluster refuse the call"],
  timeoutOption,
];

/** Describes a flag that lists the servers of a sharded store's controller. */
export const controllersText = "Addresses of the controller's servers: HOST:PORT,HOST:PORT,…";

/** The `--servers` option of the `shards` commands. */
export const controllerOption: Option = [
  "--servers <addresses:string>",
  `${controllersText}; ${localShards} by default`,
];

/** The `--data` option of the commands that can open a store themselves; see `cli/open_target.ts`. */
export const dataOption: Option = [
  "--data <directory:file>",
  "Instead of --servers: open the directory of a stopped single node",
];

/** Reads {@link targetOptions}; `local` is the default server. Throws {@link UsageError} for invalid options. */
export async function readTarget(flags: Flags, output: Output, local: string = localCluster): Promise<ClusterTarget> {
  const { servers, timeoutMs } = await findServers(flags, local);
  return {
    servers,
    clusterName: flags.text("cluster") ?? "",
    timeoutMs,
    ...readIdentity(flags, servers),
    output,
  };
}

/** Like {@link readTarget}, for a shell: each of its commands has the whole timeout. */
export async function readShellTarget(flags: Flags, output: Output, local?: string): Promise<ClusterTarget> {
  return { ...await readTarget(flags, output, local), timeoutMs: readTimeout(flags) };
}

/** How long a command waits at most for a local node to start, and how often it checks, in milliseconds. */
const maxStartupMs = 10_000;
const startupPollMs = 50;

/**
 * Returns the servers given with `--servers`. Without that flag, returns `local` if a server is listening at that
 * address. With `--timeout`, waits for one, which a script may have started a moment ago, and returns the time left.
 */
export async function findServers(flags: Flags, local: string): Promise<Pick<ClusterTarget, "servers" | "timeoutMs">> {
  const servers = flags.text("servers");
  const timeoutMs = readTimeout(flags);
  if (servers !== null) return { servers: readServers(servers), timeoutMs };
  const startedMs = performance.now();
  let waitedMs = 0;
  while (!await isListening(local)) {
    // Fail fast: a call would wait forever for a missing server, and the user may have forgotten --servers.
    if (waitedMs >= Math.min(timeoutMs ?? 0, maxStartupMs)) {
      throw new UsageError(
        `Cannot find the cluster: --servers is missing, and nothing listens on ${local}; add --servers HOST:PORT,HOST:PORT,…`,
      );
    }
    await sleep(realClock, startupPollMs);
    waitedMs = Math.round(performance.now() - startedMs);
  }
  return { servers: [local], timeoutMs: timeoutMs === null ? null : Math.max(1, timeoutMs - waitedMs) };
}

async function isListening(address: string): Promise<boolean> {
  const [hostname = "", port] = address.split(":");
  try {
    (await Deno.connect({ hostname, port: Number(port) })).close();
    return true;
  } catch {
    return false;
  }
}

/** Reads `--timeout` in milliseconds; null if it was not given. */
export function readTimeout(flags: Flags): number | null {
  return flags.amount("timeout", milliseconds, 1, 2 ** 31 - 1);
}
