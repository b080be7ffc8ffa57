/**
 * Events that a node reports to its operator. This file defines each of them once, with its level; log lines and the table in
 * `docs/monitoring.md` use these definitions.
 *
 * @module
 */
import type { Clock } from "../ports/clock.ts";

/** "info": normal operation. "warn": the node works, but look into it. "error": the node needs help. */
export type EventLevel = "info" | "warn" | "error";

/** Every event: its level, and when it happens. */
export const nodeEvents = {
  listening: ["info", "The node has read its directory and listens."],
  httpListening: ["info", "The node answers over HTTP; the message says where."],
  waiting: ["info", "The node is not in a cluster yet; the message says why, and the next step."],
  leaderChanged: ["info", "The node leads, follows another leader, or has lost its leader."],
  membersChanged: ["info", "The leader changes the members of the cluster."],
  roomAgain: ["info", "The disk has room again, and the node goes on."],
  backupSaved: ["info", "A scheduled backup was saved; the message says where."],
  stopping: ["info", "The node was told to stop."],

  founded: ["warn", "A new, empty cluster was founded; the message says of which nodes."],
  peersNotMembers: ["warn", "The node's `peers` name nodes that are no members; the message says how to add them."],
  peerLost: ["warn", "A connection to or from another member has ended, or cannot be made."],
  connectionRefused: ["warn", "A connection was refused: another cluster, another protocol, too many."],
  certificateProblem: [
    "warn",
    "Changed certificate files cannot be used: the node keeps using the old ones.",
  ],
  certificateExpires: ["warn", "The node's certificate expires soon; nobody can connect after that."],
  connectionsFull: ["warn", "Too many connections: the one that has been idle the longest gives way to each new one."],
  messageRefused: ["warn", "An invalid message of another member was ignored."],
  diskSlow: ["warn", "Writes to the log take long, and callers wait for them."],
  diskNearlyFull: ["warn", "Less than a tenth of the disk is left."],
  memorySmall: ["warn", "The store may grow larger than what fits into this node's memory."],
  snapshotFailed: ["warn", "There was no room for a snapshot; the log grows until there is."],
  backupFailed: ["warn", "A scheduled backup could not be saved; the message says why. It is tried again."],
  backupOld: ["warn", "The newest scheduled backup is older than two of them should be apart."],
  clockWrong: ["warn", "The node's clock differs from those of a majority of the members."],
  clusterTimeAhead: ["warn", "Cluster time is ahead because of a wrong clock; the message says by how much."],
  commandDiffers: ["warn", "A command of replicate() has another source on another member; the message says which."],
  requestFailed: ["warn", "A request failed with an unexpected error, which its caller got; the node goes on."],
  callRanTwice: ["warn", "The log or a snapshot shows that an earlier release executed a call of replicate() twice."],
  writeDropped: ["warn", "A write that a crash had interrupted was dropped at the start."],
  damageFound: ["warn", "Files of the directory were damaged; the message says what the node does about it."],

  outdated: ["error", "The cluster uses something newer than this node understands; the message says what to start."],
  twoClusters: ["error", "Another cluster continues the node's own: the node waits, and the message says what to do."],
  groupClosed: ["error", "A shard group serves no keys, because its controller contradicts it or is another store's."],
  diskFull: ["error", "The disk is full: the node takes no writes until there is room."],
  directoryDeleted: ["error", "The data directory was deleted while the node runs; the message says what to do."],
  stateDiffers: ["error", "The state of another member differs from the majority's: that member must stop."],
  failed: ["error", "The node has stopped because of an error; the message says why."],
} as const satisfies Readonly<Record<string, readonly [EventLevel, string]>>;

/** The name of an event. */
export type EventName = keyof typeof nodeEvents;

/** Reports an event. The message is a sentence for the operator. */
export type Tell = (event: EventName, message: string) => void;

/** An event of a node. */
export interface NodeEvent {
  /** Time in milliseconds since the Unix epoch. */
  readonly timeMs: number;
  /** The severity. */
  readonly level: EventLevel;
  /** The node's name. */
  readonly node: string;
  /** The name of the event. */
  readonly event: EventName;
  /** What has happened, as a sentence. */
  readonly message: string;
  /** How often it has happened since the last report; 1 for the first time. */
  readonly count: number;
}

/** Options of an {@link EventLog}. */
export interface EventLogOptions {
  /** The node's name. */
  readonly node: string;
  /** Time. */
  readonly clock: Clock;
  /** Called for each event. If it throws, or returns a promise that rejects, the event goes to the console, and the node goes on. */
  readonly onEvent: (event: NodeEvent) => void;
}

/** An event with the same message is reported again after this time, in milliseconds. */
const repeatMs = 60_000;
/** Most events that are remembered for that. */
const maxRemembered = 1_000;

/** Reports events. One that repeats is reported once a minute, with a count. */
export class EventLog {
  readonly #options: EventLogOptions;
  /** Reported events, by event and message, oldest first. */
  readonly #told = new Map<
    string,
    { readonly atMs: number; readonly event: EventName; message: string; count: number }
  >();

  /** Creates a log without events. */
  constructor(options: EventLogOptions) {
    this.#options = options;
  }

  /** Reports an event, or counts it if it repeats. */
  readonly tell: Tell = (event, message) => {
    this.flush();
    const key = `${event} ${message}`;
    const before = this.#told.get(key);
    if (before !== undefined) before.count++;
    else this.#pass(key, event, message, 1);
  };

  /** Reports events that have repeated, a minute after their last report. Call it from time to time. */
  flush(): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const [key, { atMs, event, message, count }] of this.#told) {
      if (nowMs - atMs < repeatMs && this.#told.size < maxRemembered) return;
      this.#told.delete(key);
      if (count > 0) this.#pass(key, event, message, count);
    }
  }

  #pass(key: string, event: EventName, message: string, count: number): void {
    const { node, clock, onEvent } = this.#options;
    this.#told.set(key, { atMs: clock.monotonicMs(), event, message, count: 0 });
    const told = { timeMs: clock.wallMs(), level: nodeEvents[event][0], node, event, message, count };
    callListener("onEvent", () => onEvent(told), () => textLine(told));
  }
}

/**
 * Calls a listener of the program. What it throws goes to the console, with what it was told: a problem in telling must not end what
 * is told of. `name` is the listener's option.
 */
export function callListener(name: string, call: () => void, describe: () => string): void {
  // An async function is accepted, too, and its rejection would end the process.
  new Promise<void>((resolve) => resolve(call())).catch((error) => {
    writeLine("error", `${describe()} (${name} has thrown: ${oneLine(String(error))})`);
  });
}

/** Writes to the console. Does nothing if it cannot be written, such as a log on a full disk: the program goes on. */
export function writeLine(level: EventLevel, line: string): void {
  try {
    console[level](line);
  } catch {
    // There is no other place to say so.
  }
}

/** Format of a line: text, or a JSON object. */
export type LogFormat = "text" | "json";

/** The levels, least severe first. */
export const eventLevels: readonly EventLevel[] = ["info", "warn", "error"];

/** Options of {@link consoleLog}. */
export interface ConsoleLogOptions {
  /** "text" unless given. */
  readonly format?: LogFormat | undefined;
  /** The least severe level that is written; "info" unless given. */
  readonly level?: EventLevel | undefined;
}

/**
 * Returns a function that writes events to the console, one line each: "info" to standard output, the others to standard error. A
 * line that cannot be written is lost. With `OTEL_DENO=true` OpenTelemetry exports them from there, with their levels.
 *
 * @example Log a node's events as JSON
 * ```ts
 * import { consoleLog, KvServer } from "@balsa/balsa";
 *
 * await using _server = await KvServer.start({
 *   id: "n1",
 *   listen: "127.0.0.1:0",
 *   peers: { n1: "127.0.0.1:0" },
 *   dataDir: await Deno.makeTempDir(),
 *   onEvent: consoleLog({ format: "json" }),
 * });
 * ```
 */
export function consoleLog({ format = "text", level = "info" }: ConsoleLogOptions = {}): (event: NodeEvent) => void {
  return (event) => {
    if (eventLevels.indexOf(event.level) < eventLevels.indexOf(level)) return;
    writeLine(event.level, format === "json" ? jsonLine(event) : textLine(event));
  };
}

/** Returns an event as `TIME LEVEL NODE EVENT: MESSAGE`. */
export function textLine({ timeMs, level, node, event, message, count }: NodeEvent): string {
  const repeated = count > 1 ? ` (${count} times since the last report)` : "";
  return `${new Date(timeMs).toISOString()} ${level} ${node} ${event}: ${oneLine(message)}${repeated}`;
}

/** Returns an event as a JSON object with time, level, node, event, message and, if it is not 1, count. */
export function jsonLine({ timeMs, level, node, event, message, count }: NodeEvent): string {
  const time = new Date(timeMs).toISOString();
  return JSON.stringify({ time, level, node, event, message, ...(count > 1 ? { count } : {}) });
}

/** Removes line breaks. A message may quote other machines, whose text must not look like a line of its own. */
function oneLine(text: string): string {
  // deno-lint-ignore no-control-regex
  return text.replace(/[\x00-\x1f\x7f]+/g, " ");
}
