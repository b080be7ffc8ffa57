/**
 * What was seen of a cluster, from one moment to another: made by `recorder.ts`, drawn by the stage. It is plain data, so that
 * a film can carry it as JSON.
 *
 * @module
 */

/** How a node was from `atMs` on, until its next frame. */
export interface NodeFrame {
  /** Time of the cluster, in milliseconds. */
  readonly atMs: number;
  /** Off: its process is dead. Paused: it stands still. Silent: it does not answer. Stopped: it takes no part any more. */
  readonly power: "on" | "off" | "paused" | "silent" | "stopped";
  /** Its role; a pre-candidate has not raised its term. */
  readonly role: "follower" | "preCandidate" | "candidate" | "leader";
  /** Its term. */
  readonly term: number;
  /** Whom it has voted for in that term. */
  readonly votedFor: string | null;
  /** What others have answered to its campaign. */
  readonly votes: Readonly<Record<string, boolean>>;
  /** Terms of its log, as runs: the first index of each, and the term. */
  readonly runs: readonly (readonly [from: number, term: number])[];
  /** The last entry's index. */
  readonly last: number;
  /** Everything up to here is committed, as far as the node knows. */
  readonly commit: number;
  /** Everything up to here is in its snapshot. */
  readonly snapshot: number;
  /** When its election timeout began, and when it will campaign unless it hears a leader; null for a leader. */
  readonly timeout: readonly [fromMs: number, untilMs: number] | null;
}

/** A message between two nodes. */
export interface Flight {
  /** Unique on its tape. */
  readonly id: number;
  /** The sender. */
  readonly from: string;
  /** The receiver. */
  readonly to: string;
  /** The message's type, as in `raft/core/message.ts`. */
  readonly type: string;
  /** What it says, in a few words. */
  readonly text: string;
  /** How many entries it brings. */
  readonly entries: number;
  /** When it left. */
  readonly sentMs: number;
  /** When it arrives, has arrived or was lost. */
  endMs: number;
  /** Whether it was lost. */
  isLost: boolean;
}

/** Something that people should know. */
export interface Note {
  /** When. */
  readonly atMs: number;
  /** What kind of thing it is. */
  readonly kind: "role" | "fault" | "client" | "story" | "violation";
  /** What has happened. */
  readonly text: string;
}

/** Links that let nothing through, from `atMs` on; each as "n1 n2" in the order of the names. */
export interface CutFrame {
  /** When. */
  readonly atMs: number;
  /** Both ways of them. */
  readonly links: readonly string[];
}

export interface Tape {
  /** The nodes' names, in the order in which they stand. */
  readonly nodes: readonly string[];
  /** By name, each in the order of time. */
  readonly frames: Readonly<Record<string, NodeFrame[]>>;
  /** In the order in which they were sent. */
  readonly flights: Flight[];
  /** In the order of time. */
  readonly notes: Note[];
  /** In the order of time. */
  readonly cuts: CutFrame[];
  /** What is in an entry, by "index.term", where that is known. */
  readonly labels: Record<string, string>;
}

/** What the page of a film shows. */
export interface TraceReplay {
  /** Which run it was, and how it ended. */
  readonly title: string;
  /** What does not hold; empty when all does. An entry that it names is marked in the logs. */
  readonly text: string;
  /** What should hold; empty where nothing is to be said. */
  readonly rule: string;
  /** When the run ended, in milliseconds of the cluster. */
  readonly endMs: number;
  /** Its last seconds. */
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

/** The name of a link, whichever of its ends comes first. */
export function linkName(one: string, other: string): string {
  return one < other ? `${one} ${other}` : `${other} ${one}`;
}

/** How many items at the beginning are not later than `ms`; the items are in order of their times. */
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

/** The last item that is not later than `ms`. */
export function latest<Item extends { readonly atMs: number }>(items: readonly Item[], ms: number): Item | undefined {
  return items[countUntil(items, ({ atMs }) => atMs, ms) - 1];
}

/** No message is under way for longer; one that seems to be is not shown. */
const longestFlightMs = 5_000;

/** The messages that are under way at `ms`. */
export function flightsAt({ flights }: Tape, ms: number): Flight[] {
  const sentMs = (flight: Flight): number => flight.sentMs;
  const from = countUntil(flights, sentMs, ms - longestFlightMs);
  return flights.slice(from, countUntil(flights, sentMs, ms)).filter(({ endMs }) => endMs > ms);
}

/** The term of the entry at `index`; null when the log does not reach it. */
export function termAt({ runs, last }: NodeFrame, index: number): number | null {
  if (index > last) return null;
  return runs.findLast(([from]) => from <= index)?.[1] ?? null;
}

/** The entry that a cluster is about to agree on. */
export interface NewestEntry {
  /** Its index in the logs. */
  readonly index: number;
  /** Its term. */
  readonly term: number;
  /** Names of the nodes that have it, whether they run or not: it is on their disks. */
  readonly holders: readonly string[];
  /**
   * Whether it can never be lost: a node knows that it is committed, or it is on a majority, and no log has a later term. (With a
   * later term only all nodes are enough: that is Figure 8 of the paper.)
   */
  readonly isSafe: boolean;
}

/** Returns the leader's first entry that no node knows as committed, or its last one; without a leader, of the longest log. */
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

/** Forgets what is older than `ms`, but for the frame of each node that holds then. */
export function forgetBefore(tape: Tape, ms: number): void {
  for (const items of [...Object.values(tape.frames), tape.cuts]) {
    items.splice(0, Math.max(0, countUntil<{ readonly atMs: number }>(items, ({ atMs }) => atMs, ms) - 1));
  }
  tape.notes.splice(0, countUntil(tape.notes, ({ atMs }) => atMs, ms));
  tape.flights.splice(0, countUntil(tape.flights, ({ sentMs }) => sentMs, ms));
}
