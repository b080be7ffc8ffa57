/**
 * A tape is the recording of a cluster over a span of time. `recorder.ts` writes it, and `stage.ts` draws it. It is
 * plain data, so that a trace replay page can embed it as JSON.
 *
 * @module
 */

/** A frame: the state of a node from `atMs` until the node's next frame. */
export interface NodeFrame {
  /** Simulated time, in milliseconds. */
  readonly atMs: number;
  /**
   * The state of the process. `off` means that it is dead, `paused` that it is suspended, and `silent` that it is
   * unreachable. `stopped` means that it responds, but no longer takes part in Raft.
   */
  readonly power: "on" | "off" | "paused" | "silent" | "stopped";
  /** The node's role. A pre-candidate has not incremented its term yet. */
  readonly role: "follower" | "preCandidate" | "candidate" | "leader";
  /** The node's current term. */
  readonly term: number;
  /** The candidate that the node voted for in the current term. */
  readonly votedFor: string | null;
  /** The replies to the node's vote requests, by voter. */
  readonly votes: Readonly<Record<string, boolean>>;
  /**
   * The terms of the log's entries, in run-length encoding. Each sequence of entries with the same term is stored as
   * one pair: the first index and the term.
   */
  readonly runs: readonly (readonly [from: number, term: number])[];
  /** The last entry's index. */
  readonly last: number;
  /** The commit index, as far as the node knows. */
  readonly commit: number;
  /** The last index included in the node's snapshot. */
  readonly snapshot: number;
  /** The start and expiry times of the node's election timer, or null for a leader. */
  readonly timeout: readonly [fromMs: number, untilMs: number] | null;
}

/** A message between two nodes. */
export interface Flight {
  /** An id that is unique within the tape. */
  readonly id: number;
  /** The sender. */
  readonly from: string;
  /** The receiver. */
  readonly to: string;
  /** The message's type, as in `raft/core/message.ts`. */
  readonly type: string;
  /** A short description. */
  readonly text: string;
  /** Number of log entries that the message carries. */
  readonly entries: number;
  /** When the message was sent. */
  readonly sentMs: number;
  /** When the message arrives or is lost. */
  endMs: number;
  /** Whether the message was lost. */
  isLost: boolean;
}

/** A line in the list of events. */
export interface Note {
  /** Simulated time, in milliseconds. */
  readonly atMs: number;
  /** The category, which determines the style. */
  readonly kind: "role" | "fault" | "client" | "story" | "violation";
  /** A description of the event. */
  readonly text: string;
}

/** The links that are cut from `atMs` on. */
export interface CutFrame {
  /** Simulated time, in milliseconds. */
  readonly atMs: number;
  /** The names of the cut links, such as "n1 n2"; see {@link linkName}. Both directions are cut. */
  readonly links: readonly string[];
}

export interface Tape {
  /** The nodes' names, in drawing order. */
  readonly nodes: readonly string[];
  /** The frames of each node, in chronological order. */
  readonly frames: Readonly<Record<string, NodeFrame[]>>;
  /** The messages, in the order in which they were sent. */
  readonly flights: Flight[];
  /** The notes, in chronological order. */
  readonly notes: Note[];
  /** The changes to the set of cut links, in chronological order. */
  readonly cuts: CutFrame[];
  /** Short descriptions of log entries, such as "color=red", keyed by "index.term". Not every entry has one. */
  readonly labels: Record<string, string>;
}

/** The data of a trace replay page, which plays back the end of a simulation run. */
export interface TraceReplay {
  /** The page title, which names the run and its result. */
  readonly title: string;
  /**
   * A description of the invariant violation that the run found, or an empty string if it found none. If the
   * description mentions a log entry, that entry is highlighted in the logs.
   */
  readonly text: string;
  /** The invariant that was violated; may be empty. */
  readonly rule: string;
  /** When the run ended, in simulated milliseconds. */
  readonly endMs: number;
  /** The last seconds of the run. */
  readonly tape: Tape;
}

/** An empty tape. */
export function emptyTape(nodes: readonly string[]): Tape {
  return {
    nodes,
    frames: Object.fromEntries(nodes.map((name) => [name, []])),
    flights: [],
    notes: [],
    cuts: [],
    labels: {},
  };
}

/** Returns the name of a link, independent of the order of its endpoints. */
export function linkName(one: string, other: string): string {
  return one < other ? `${one} ${other}` : `${other} ${one}`;
}

/** Returns the number of items at or before `ms`. The items must be sorted by time. */
export function countUntil<Item>(items: readonly Item[], timeOf: (item: Item) => number, ms: number): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const item = items[middle];
    if (item !== undefined && timeOf(item) <= ms) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the last item at or before `ms`. */
export function latest<Item extends { readonly atMs: number }>(items: readonly Item[], ms: number): Item | undefined {
  return items[countUntil(items, ({ atMs }) => atMs, ms) - 1];
}

/** Maximum age of a message that is still shown, in milliseconds. It bounds the search for messages in flight. */
const longestFlightMs = 5_000;

/** Returns the messages in flight at `ms`. */
export function flightsAt({ flights }: Tape, ms: number): Flight[] {
  const sentMs = (flight: Flight): number => flight.sentMs;
  const from = countUntil(flights, sentMs, ms - longestFlightMs);
  return flights.slice(from, countUntil(flights, sentMs, ms)).filter(({ endMs }) => endMs > ms);
}

/** Returns the term of the entry at `index`, or null if the log has no such entry. */
export function termAt({ runs, last }: NodeFrame, index: number): number | null {
  if (index > last) return null;
  return runs.findLast(([from]) => from <= index)?.[1] ?? null;
}

/** The entry that the cluster is replicating. */
export interface NewestEntry {
  /** The entry's index in the logs. */
  readonly index: number;
  /** The entry's term. */
  readonly term: number;
  /** Names of the nodes that have the entry on disk, whether or not they are running. */
  readonly holders: readonly string[];
  /**
   * Whether the entry can no longer be lost. An entry is safe if some node knows that it is committed, or if all nodes
   * have it. A majority is enough only if no log has an entry of a later term. Otherwise a node with such a log could
   * be elected and overwrite the entry (Figure 8 of the Raft paper).
   */
  readonly isSafe: boolean;
}

/**
 * Returns the leader's first uncommitted entry, or its last entry if all are committed. If there is no leader, the most
 * up-to-date log is used instead of the leader's log.
 */
export function newestEntry(tape: Tape, ms: number): NewestEntry | null {
  const frames = tape.nodes.flatMap((name) => {
    const frame = latest(tape.frames[name] ?? [], ms);
    return frame === undefined ? [] : [[name, frame] as const];
  });
  const rank = ({ power, role, term, last, runs }: NodeFrame): number[] =>
    power === "on" && role === "leader" ? [1, term] : [0, runs.at(-1)?.[1] ?? 0, last];
  const [first] = frames.map(([, frame]) => frame).sort((one, other) => compare(rank(other), rank(one)));
  if (first === undefined) return null;
  const committed = Math.max(...frames.map(([, { commit }]) => commit));
  const index = Math.min(committed + 1, first.last);
  const term = termAt(first, index);
  if (term === null || index <= first.snapshot) return null;
  const having = frames.filter(([, frame]) => termAt(frame, index) === term);
  const isLatest = frames.every(([, { runs }]) => (runs.at(-1)?.[1] ?? 0) <= term);
  return {
    index,
    term,
    holders: having.map(([name]) => name),
    isSafe: index <= committed || having.length === frames.length || isLatest && 2 * having.length > frames.length,
  };
}

function compare(one: readonly number[], other: readonly number[]): number {
  const at = one.findIndex((value, position) => value !== other[position]);
  return at < 0 ? 0 : (one[at] ?? 0) - (other[at] ?? 0);
}

/** Drops everything older than `ms`, except the frames that are still current at `ms`. */
export function forgetBefore(tape: Tape, ms: number): void {
  for (const items of [...Object.values(tape.frames), tape.cuts]) {
    items.splice(0, Math.max(0, countUntil<{ readonly atMs: number }>(items, ({ atMs }) => atMs, ms) - 1));
  }
  tape.notes.splice(0, countUntil(tape.notes, ({ atMs }) => atMs, ms));
  tape.flights.splice(0, countUntil(tape.flights, ({ sentMs }) => sentMs, ms));
}
