/**
 * The settings of a node, read from flags. `balsa node` and `nodeFromEnv()` both use this definition.
 *
 * @module
 */
import { readAddress, readPeers, readServers } from "./addresses.ts";
import { dashed, type Flags } from "./flags.ts";
import {
  optionalFlagName,
  optionalFlags,
  optionalFlagValues,
  type OptionalSettings,
  readOptionalSettings,
} from "./optional_settings.ts";
import { UsageError } from "./usage_error.ts";
import type { TlsOptions } from "../common/platform/tls_files.ts";
import { defaultAddress, singleNodeAt } from "../server/single_node.ts";

/** The settings of a node. Add a new one to {@link OptionalSettings}. */
export type ServerSettings = BasicSettings & OptionalSettings;

/** The settings that identify a node and its cluster. Each command has its own help for them. */
interface BasicSettings {
  /** This node's name. */
  readonly id: string;
  /** The address on which the node listens, `HOST:PORT`. */
  readonly listen: string;
  /**
   * For a new cluster: maps the name of each node, including this one, to its address. Cannot be combined with `join`.
   */
  readonly peers?: Readonly<Record<string, string>> | undefined;
  /** Addresses of nodes of a running cluster, `HOST:PORT`. Cannot be combined with `peers`. */
  readonly join?: readonly string[] | undefined;
  /** Whether `id` and `peers` are the defaults of a cluster of one. */
  readonly isSingleNode?: boolean | undefined;
  /** The node's data directory. */
  readonly dataDir: string;
  /** The cluster's name; nodes of different clusters refuse each other. */
  readonly clusterName: string;
  /** Whether the node may listen on a non-loopback address without authentication. */
  readonly isInsecure: boolean;
  /** Files for TLS; none by default. */
  readonly tls?: TlsOptions | undefined;
}

/** The basic flags that take a value, and how each is written for a child process. */
const basicFlags: Readonly<Record<string, (settings: BasicSettings) => unknown>> = {
  id: ({ id }) => id,
  listen: ({ listen }) => listen,
  data: ({ dataDir }) => dataDir,
  cluster: ({ clusterName }) => clusterName,
  peers: ({ peers }) => peers && Object.entries(peers).map((pair) => pair.join("=")),
  join: ({ join }) => join,
  tlsCert: ({ tls }) => tls?.cert,
  tlsKey: ({ tls }) => tls?.key,
  tlsCa: ({ tls }) => tls?.ca,
};

/** The flags that take a value, under the names that {@link Flags} uses. */
export const settingNames: readonly string[] = [
  ...Object.keys(basicFlags),
  ...optionalFlags.filter(({ placeholder }) => placeholder !== null).map(({ name }) => name),
];

/** The flags that take no value. */
export const switchNames: readonly string[] = [
  "insecure",
  ...optionalFlags.filter(({ placeholder }) => placeholder === null).map(({ name }) => name),
];

/** The basic options whose main flag has another name. */
const renamedOptions: ReadonlyMap<string, string> = new Map([
  ["dataDir", "data"],
  ["clusterName", "cluster"],
  ["tls", "tlsCert"],
]);

/** Returns the flag for a node's option, such as `--quota` for `quotaBytes`; undefined if the tables have none. */
export function flagOfOption(option: string): string | undefined {
  const name = renamedOptions.get(option) ?? optionalFlagName(option) ?? option;
  return settingNames.includes(name) || switchNames.includes(name) ? `--${dashed(name)}` : undefined;
}

/** A node without any of these settings is a cluster of one. */
const memberSettings = ["id", "peers", "join"];

/** Returns the names of the settings that a node needs, besides `peers` or `join`. */
export function requiredSettings(isGiven: (name: string) => boolean): readonly string[] {
  return memberSettings.some(isGiven) ? ["id", "listen", "data"] : ["data"];
}

/** Reads the flags of a server. Some invalid combinations are detected only later, when the server starts. */
export function readNodeSettings(flags: Flags): ServerSettings {
  const dataDir = flags.directory("data");
  if (dataDir === "") throw new UsageError("Cannot start a node: --data is empty; write a directory");
  return {
    ...readMember(flags),
    dataDir,
    clusterName: flags.text("cluster") ?? "",
    isInsecure: flags.isSet("insecure"),
    ...readOptionalSettings(flags),
    tls: readTls(flags),
  };
}

/** The inverse of {@link readNodeSettings}: returns the values of the flags by name. */
export function serverFlagValues(settings: ServerSettings): Record<string, unknown> {
  const basic = Object.entries(basicFlags).map(([name, write]) => [name, write(settings)]);
  return { ...Object.fromEntries(basic), insecure: settings.isInsecure, ...optionalFlagValues(settings) };
}

function readMember(flags: Flags): Pick<ServerSettings, "id" | "listen" | "peers" | "join" | "isSingleNode"> {
  if (!memberSettings.some((name) => flags.has(name))) {
    return singleNodeAt(readAddress("--listen", flags.text("listen") ?? defaultAddress, true));
  }
  return {
    id: flags.needed("id"),
    listen: readAddress("--listen", flags.needed("listen"), true),
    ...readContacts(flags.text("peers"), flags.text("join")),
  };
}

function readContacts(peers: string | null, join: string | null): Pick<ServerSettings, "peers" | "join"> {
  if (peers !== null && join !== null) {
    throw new UsageError(
      "Cannot start a node with both --peers and --join: --peers starts a new cluster, --join joins a running one",
    );
  }
  if (peers !== null) return { peers: readPeers(peers) };
  if (join !== null) return { join: readServers(join, "--join") };
  throw new UsageError(
    "Cannot start a node without --peers or --join: for a new cluster, list all its nodes with --peers n1=HOST:PORT,n2=…; " +
      "for a running cluster, list some of its nodes with --join HOST:PORT,…",
  );
}

/** Returns the files for TLS, or undefined if none is given. */
export function readTls(flags: Flags): TlsOptions | undefined {
  const cert = flags.text("tlsCert");
  const key = flags.text("tlsKey");
  const ca = flags.text("tlsCa");
  if (cert !== null && key !== null && ca !== null) return { cert, key, ca };
  const missing = Object.entries({ "--tls-cert": cert, "--tls-key": key, "--tls-ca": ca })
    .filter(([, path]) => path === null).map(([flag]) => flag);
  if (missing.length === 3) return undefined;
  throw new UsageError(
    `Cannot use TLS without ${missing.join(" and ")}: --tls-cert, --tls-key and --tls-ca must be given together`,
  );
}
