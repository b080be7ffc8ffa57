/**
 * The context that the shell passes to its commands, and {@link call}, which adds a timeout and cancellation to a
 * command's calls to the cluster.
 *
 * @module
 */
import {
  Clerk,
  ClerkError,
  type ClientWaiting,
  type InternalClerkOptions,
  kvStatusOf,
  ShardClerk,
  ShardTokens,
} from "../../kv/internal.ts";
import {
  askLeader,
  MembersClient,
  type MembersClientOptions,
  networkOfTool,
  networkWith,
  realClock,
  realNetwork,
  realRandom,
  roundTripTimeoutMs,
  RpcConnectError,
  slowLookupMs,
  TokensClient,
} from "../../raft/internal.ts";
import type { Command, Flags } from "./command.ts";
import { CommandFailed, exitFailed, exitUnknown, UsageError } from "./failure.ts";
import type { Output } from "./output.ts";
import { palette, renderDuration, type ServerReport } from "./render.ts";
import type { ClusterTarget, LocalNodes } from "./target.ts";
import { describeWaiting, WaitingNotice } from "./waiting.ts";

/** The options that {@link call} adds to a call of the Clerk. */
export interface CallOptions {
  /** Cancels the call when aborted. */
  readonly signal?: AbortSignal;
}

/** Options for one call to a `MembersClient` method: its timeout, abort signal and progress callbacks. */
export type MemberCallOptions = Omit<MembersClientOptions, "network" | "clock" | "clusterName">;

/** The calls that a `TokensClient` and a `ShardTokens` share. */
export type TokenCalls = Pick<TokensClient, "add" | "remove" | "list" | typeof Symbol.asyncDispose>;

/** A running shell. */
export interface ShellContext {
  /** The cluster's keys and values. */
  readonly clerk: Clerk | ShardClerk;
  /** Whether the store is sharded. */
  readonly isSharded: boolean;
  /** The cluster's nodes, if this shell has started them. */
  readonly localNodes?: LocalNodes | undefined;
  /** Whether this shell has opened the store with `--data`. */
  readonly isOffline?: boolean;
  /** Whether this shell was opened with an access token. */
  readonly hasToken?: boolean;
  /** Whether a child process may read standard input; false while the shell reads commands from it. */
  readonly stdinIsFree: boolean;
  /** Creates a membership client for one call. */
  readonly members: (options: MemberCallOptions) => MembersClient;
  /** Creates an access token client for one call. With the path of the node key, it calls as a node, without a token. */
  readonly tokens: (nodeKey?: string) => TokenCalls;
  /**
   * Requests the status of every server, and reports servers that cannot be reached as down. `timeoutMs` applies to
   * each step, from the DNS lookup to the reply.
   */
  readonly askServers: (signal: AbortSignal, timeoutMs?: number) => Promise<readonly ServerReport[]>;
  /** Requests the status of a cluster's leader, at its address or through a server's relay; null if that fails. */
  readonly askLeader: (clusterId: string, address: string, signal: AbortSignal) => Promise<ServerReport | null>;
  /** Receives results and messages. */
  readonly output: Output;
  /** Shows what a call in flight is waiting for. */
  readonly waiting: WaitingNotice;
  /** Timeout of one call in milliseconds; null for none. */
  readonly timeoutMs: number | null;
  /** Keys used so far, for completion. */
  readonly recentKeys: Set<string>;
  /** Cancels the call in flight when aborted. Each input line gets a new signal. */
  signal: AbortSignal;
  /** Number of calls in flight. */
  callsInFlight: number;
  /** Whether the time that each call took is shown. */
  showTime: boolean;
  /** Duration of the last successful call in milliseconds. */
  lastCallMs: number;
  /** Whether the shell exits after the current line. Set by `exit`, and by a termination signal during `lock`. */
  isLeaving: boolean;
}

/** A command that acts on a cluster, or on the prompt itself. */
export interface ShellCommand extends Command<ShellContext> {
  /**
   * The prompt takes this many leading arguments literally, as keys or values, even if they begin with `--` like an
   * option. Defaults to 0.
   */
  readonly literalWords?: number;
  /** True if the command is unavailable in a sharded store; false by default. */
  readonly needsOneCluster?: boolean;
  /** True if the command is available only in the shell of `balsa start`; false by default. */
  readonly needsLocalNodes?: boolean;
}

/**
 * Timeout, in milliseconds, for each step of polling the servers' status while a call waits. The notice about a waiting
 * call is updated once a second, and a dead server must not delay the next update.
 */
const statusTimeoutMs = 800;

/** Runs `body` with the context of a shell, then closes the connections. */
export async function withShell<T>(target: ClusterTarget, body: (context: ShellContext) => Promise<T>): Promise<T> {
  let isPolling = false;
  const { tls, token, clusterName = "", offline } = target;
  const network = offline?.network ?? realNetwork;
  const options: InternalClerkOptions = {
    tls,
    token,
    network,
    ownNode: offline?.ownNode,
    // The shell enforces timeouts itself, and shows what calls are waiting for.
    timeoutMs: Infinity,
    onWaiting: (state) => {
      if (isPolling) return;
      isPolling = true;
      void explainWaiting(context, state).finally(() => {
        isPolling = false;
      });
    },
  };
  await using clerk = target.isSharded === true
    ? new ShardClerk(target.servers, options)
    : new Clerk(target.servers, { ...options, clusterName });
  const context: ShellContext = {
    clerk,
    isSharded: target.isSharded === true,
    localNodes: target.localNodes,
    isOffline: offline !== undefined,
    hasToken: token !== undefined,
    stdinIsFree: target.stdinIsFree ?? false,
    members: (calls) => new MembersClient(target.servers, { tls, token, clusterName, network, ...calls }),
    tokens(nodeKey) {
      const identity = nodeKey === undefined
        ? { tls, token, network }
        : { tls, network: networkOfTool({ nodeKey, tls }, { network, random: realRandom }) };
      return target.isSharded === true
        ? new ShardTokens(target.servers, identity)
        : new TokensClient(target.servers, { ...identity, clusterName });
    },
    askServers: (signal, timeoutMs) =>
      Promise.all(target.servers.map((address) => askServer(clerk, address, signal, timeoutMs))),
    async askLeader(clusterId, address, signal) {
      const ports = { network: networkWith(tls, network), clock: realClock };
      const limits = { timeoutMs: target.timeoutMs ?? roundTripTimeoutMs, lookupTimeoutMs: slowLookupMs, signal };
      const leader = await askLeader([address, ...target.servers], clusterId, { ...ports, ...limits, clusterName });
      return leader && { kind: "up", address: leader.address, ...kvStatusOf(leader.status) };
    },
    output: target.output,
    waiting: new WaitingNotice(target.output, { waitsForever: target.timeoutMs === null }),
    timeoutMs: target.timeoutMs,
    recentKeys: new Set(),
    signal: new AbortController().signal,
    callsInFlight: 0,
    showTime: false,
    lastCallMs: 0,
    isLeaving: false,
  };
  return await body(context);
}

/** Throws if the store was opened with `--data`. `action` completes "Cannot …". */
export function requireRunningNode({ isOffline }: ShellContext, action: string): void {
  if (isOffline) throw new UsageError(`Cannot ${action} with --data: start the node, and use --servers`);
}

/**
 * Shows what a call is waiting for. It polls the status of all servers, not only the server that the Clerk tried last.
 */
async function explainWaiting(context: ShellContext, state: ClientWaiting): Promise<void> {
  // Closing the Clerk ends the poll.
  const reports = await context.askServers(new AbortController().signal, statusTimeoutMs);
  // The call may have been answered in the meantime.
  if (context.callsInFlight > 0) context.waiting.show(describeWaiting(state, reports), state.sinceMs);
}

/** Requests the status of one server; see {@link ShellContext.askServers}. */
export async function askServer(
  clerk: Clerk | ShardClerk,
  address: string,
  cancel: AbortSignal,
  timeoutMs?: number,
): Promise<ServerReport> {
  let signal = AbortSignal.any([cancel, AbortSignal.timeout(timeoutMs ?? slowLookupMs)]);
  let silence = "no answer from DNS";
  try {
    await realNetwork.resolve?.(address, { signal });
    signal = cancel;
    silence = "no answer";
    const options = timeoutMs === undefined ? { signal } : { signal, timeoutMs };
    return { kind: "up", address, ...await clerk.status(address, options) };
  } catch (error) {
    if (signal.aborted) return { kind: "down", address, reason: silence };
    const cause = innermostCause(error);
    const reason = withoutAddress(cause instanceof Error ? cause.message : String(cause), address);
    const isRefused = cause instanceof RpcConnectError && cause.kind === "refused";
    return { kind: "down", address, reason, ...isRefused && { isRefused } };
  }
}

function innermostCause(error: unknown): unknown {
  return error instanceof Error && error.cause instanceof Error ? innermostCause(error.cause) : error;
}

/** Shortens a message for a table that already shows the address. */
function withoutAddress(message: string, address: string): string {
  return message.replace(`Cannot connect to ${address}: `, "").replace(`${address} refused: `, "it refuses: ");
}

/** The user cancelled the call with Ctrl-C. */
export class Interrupted extends CommandFailed {}

/**
 * The verbs of read-only calls. When such a call is cancelled, the user is not warned that it may still take effect.
 */
const readVerbs = [
  "get",
  "scan",
  "export",
  "get the TTL of",
  "add up the sizes",
  "get the lease's TTL",
  "list the leases",
  "show the lock",
  "count the jobs",
  "list the failed jobs",
] as const;

/** The action of a call, as error messages name it: "put" in "Cannot put …". */
type Verb =
  | typeof readVerbs[number]
  | "put"
  | "append"
  | "cas"
  | "del"
  | "expire"
  | "incr"
  | "txn"
  | "lock"
  | "release"
  | "retry"
  | "remove"
  | "import"
  | "lease";

/** Runs one call until it is answered, times out or is cancelled. `key` is "" if the call has no key. */
export async function call<T>(
  context: ShellContext,
  verb: Verb,
  key: string,
  run: (options: CallOptions) => Promise<T>,
): Promise<T> {
  const timeout = context.timeoutMs === null ? null : AbortSignal.timeout(context.timeoutMs);
  const signal = timeout === null ? context.signal : AbortSignal.any([context.signal, timeout]);
  const start = performance.now();
  context.callsInFlight += 1;
  try {
    const result = await run({ signal });
    if (key !== "" && verb !== "lock") context.recentKeys.add(key);
    context.lastCallMs = performance.now() - start;
    return result;
  } catch (error) {
    // If the call was aborted, report why it was aborted rather than the resulting error.
    const { suffix, exitCode } = describeOutcome(verb, error);
    if (context.signal.aborted) throw new Interrupted(`Interrupted${suffix}`, exitCode);
    if (timeout?.aborted) {
      throw new CommandFailed(
        `Cannot ${verb}${key === "" ? "" : ` ${JSON.stringify(key)}`}: no answer within ${context.timeoutMs} ms${
          waitedFor(context)
        }` +
          `${suffix}; see which nodes are up with: status`,
        exitCode,
      );
    }
    throw error;
  } finally {
    context.callsInFlight -= 1;
    context.waiting.clear();
  }
}

function waitedFor(context: ShellContext): string {
  const { cause } = context.waiting;
  return cause === null ? "" : ` (${cause.text})`;
}

/** Returns the exit code for a cancelled call, and a message suffix that describes the outcome. */
function describeOutcome(verb: Verb, error: unknown): { readonly suffix: string; readonly exitCode: number } {
  if (readVerbs.some((read) => read === verb)) return { suffix: "", exitCode: exitFailed };
  const isNotDone = error instanceof ClerkError && error.code !== "unknown";
  return isNotDone
    ? { suffix: `; the ${verb} was not carried out`, exitCode: exitFailed }
    : { suffix: `; the ${verb} may still take effect`, exitCode: exitUnknown };
}

/** Prints "ok" after a write if the output is a terminal. Scripts use the exit code instead. */
export function printDone(context: ShellContext): void {
  if (context.output.isTerminal) context.output.result("ok");
  printTime(context);
}

/** Prints the duration of the last call to standard error, if `time on` is in effect. */
export function printTime(context: ShellContext): void {
  if (context.showTime) context.output.note(palette(context.output.colors).faint(renderDuration(context.lastCallMs)));
}

/**
 * Returns the maximum line width. This is the terminal's width, or Infinity if `--wide` is given or the output is not a
 * terminal.
 */
export function columnsFor({ output }: Pick<ShellContext, "output">, flags: Flags): number {
  return output.isTerminal && !flags.isSet("wide") ? output.columns : Infinity;
}
