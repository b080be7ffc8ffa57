/**
 * Watching keys: their changes as an async iterator.
 *
 * The state of a watch is a position in the log: all changes before it were delivered. The watch requests the changes after
 * it from any server, and only when the consumer has taken all earlier ones. So lost connections, new leaders and slow
 * consumers do no harm, unless a consumer falls so far behind that all servers have forgotten the next change. Then the
 * watch fails, or yields a snapshot of the keys, as the options say.
 *
 * @module
 */
import { ClerkError, CompactedError } from "./errors.ts";
import { anyOf, type Page, type RangeOptions } from "./options.ts";
import { clerkWatchWaitMs, maxKeyBytes, maxPageKeys } from "../limits.ts";
import type { KeyChange, WatchPosition, WatchReading, WatchSelection } from "../state/watches.ts";
import type { RangeEntry } from "../operations/answers.ts";
import { key as keyLimits, prefix as prefixLimits } from "../operations/operation.ts";
import { integerProblem, maxCounter, textProblem, typeText, utf8Bytes } from "../../raft/encoding/fields.ts";

/** Which keys to watch. */
export type WatchTarget =
  /** One key. */
  | { readonly key: string }
  /** All keys that begin with this; "" for all keys. */
  | { readonly prefix: string };

/** Settings of a watch. */
export interface WatchOptions {
  /** The first log index whose changes are wanted, 1 or more. Changes from now on by default. */
  readonly fromIndex?: number;
  /**
   * When to yield all watched keys as a `snapshot` event. "never", the default: if the servers have forgotten the next
   * change, the watch fails with a {@link CompactedError}. "ifCompacted": in that case it yields a snapshot and goes on from
   * there. "first": it also starts with one. The whole snapshot is held in memory.
   */
  readonly snapshot?: "never" | "ifCompacted" | "first";
  /** Ends the watch when aborted; the iteration rejects with "aborted". */
  readonly signal?: AbortSignal;
}

/**
 * An event of a watch. Changes come in the order of the log, each once. A log entry may have several, from a transaction,
 * which changes each key at most once, or from writes that were sent together. They are yielded only when all of them have
 * arrived.
 */
export type WatchEvent =
  /** A key was written. */
  | {
    readonly kind: "put";
    /** The key. */
    readonly key: string;
    /** Its value. */
    readonly value: string | Uint8Array;
    /** Its version; 1 for a new key. */
    readonly version: number;
    /** Index of the log entry that wrote it. */
    readonly index: number;
    /** Whether this is the entry's last change: a new watch from `index + 1` then misses nothing. */
    readonly isLast: boolean;
  }
  /** A key was deleted. */
  | {
    readonly kind: "delete";
    /** The key. */
    readonly key: string;
    /** Index of the log entry that deleted it. */
    readonly index: number;
    /** See above. */
    readonly isLast: boolean;
  }
  /** All watched keys at one moment; replaces all events before. */
  | {
    readonly kind: "snapshot";
    /** The keys with values and versions, in order. */
    readonly entries: readonly RangeEntry[];
    /** The keys after this log index; the next event has a larger one. */
    readonly index: number;
  };

/** The position is of a cluster that was replaced by another one. */
interface ReplacedReading {
  readonly kind: "compacted";
  /** The position for changes from now on, in the new cluster. */
  readonly firstIndex: number;
  readonly isReplaced: true;
}

/** Where a {@link Watch} gets changes and snapshots from. */
export interface WatchSource {
  /** Returns the changes from a position on. Index 0 returns none, and the position for changes from now on. */
  ask(from: WatchPosition, waitMs: number, signal: AbortSignal): Promise<WatchReading | ReplacedReading>;
  /** Reads all watched keys as of one moment. */
  readAll(signal: AbortSignal): Promise<WatchedState>;
}

/** Asks for changes from now on. */
export const fromNow: WatchPosition = { index: 0, offset: 0 };

/** See `KeyCalls.watch`. */
export class Watch implements AsyncIterableIterator<WatchEvent>, AsyncDisposable {
  /** Resolves when the watch has started, with the log index from which it misses no change. */
  readonly started: Promise<number>;
  readonly #source: WatchSource;
  readonly #snapshot: "never" | "ifCompacted" | "first";
  readonly #ending = new AbortController();
  readonly #signal: AbortSignal;
  #position: WatchPosition = fromNow;
  /** Changes of the last log entry, until the rest of them arrive. */
  #partial: readonly KeyChange[] = [];
  /** Received events; those from `#at` on were not yielded yet. */
  #events: WatchEvent[] = [];
  #at = 0;
  /** Settles with the last call of {@link next}, so that calls run one at a time. */
  #turn: Promise<unknown>;
  #isOver = false;

  /**
   * Made by `KeyCalls.watch`.
   *
   * @internal
   */
  constructor(sourceOf: (selection: WatchSelection) => WatchSource, target: WatchTarget, options: WatchOptions) {
    const { fromIndex, snapshot = "never", signal } = options;
    const selection = selectionOf(target);
    this.#snapshot = snapshot;
    const problem = problemOf(selection, fromIndex);
    if (problem !== null) throw new ClerkError("invalid", `Cannot watch: ${problem}`);
    this.#source = sourceOf(selection);
    this.#signal = anyOf(this.#ending.signal, signal);
    this.started = this.#begin(fromIndex);
    // A failure also rejects the first `next`, so it need not be handled here.
    this.started.catch(() => {});
    this.#turn = this.started;
  }

  /** Returns the next event. Rejects with a {@link ClerkError}, which ends the watch. */
  next(): Promise<IteratorResult<WatchEvent, undefined>> {
    const result = this.#turn.then(() => this.#next());
    this.#turn = result.catch(() => {
      this.#isOver = true;
    });
    return result;
  }

  /** Ends the watch. */
  return(): Promise<IteratorResult<WatchEvent, undefined>> {
    this.#isOver = true;
    this.#ending.abort();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** The watch itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Ends the watch. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async #begin(fromIndex: number | undefined): Promise<number> {
    if (this.#snapshot === "first") await this.#readSnapshot();
    else if (fromIndex !== undefined) this.#position = { index: fromIndex, offset: 0 };
    else await this.#ask(0, fromNow);
    return this.#position.index;
  }

  async #next(): Promise<IteratorResult<WatchEvent, undefined>> {
    while (!this.#isOver) {
      const event = this.#events[this.#at];
      if (event !== undefined) {
        this.#at++;
        return { done: false, value: event };
      }
      try {
        await this.#ask(clerkWatchWaitMs, this.#position);
      } catch (error) {
        if (!this.#isOver) throw error;
      }
    }
    return { done: true, value: undefined };
  }

  async #ask(waitMs: number, from: WatchPosition): Promise<void> {
    const reply = await this.#source.ask(from, waitMs, this.#signal);
    if (reply.kind === "changes") return this.#take(reply);
    if (this.#snapshot === "never") {
      throw new CompactedError(this.#position.index, reply.firstIndex, "isReplaced" in reply);
    }
    await this.#readSnapshot();
  }

  /** Queues the changes of all log entries that have arrived completely. */
  #take({ changes, index: nextIndex, offset }: Extract<WatchReading, { readonly kind: "changes" }>): void {
    this.#position = { index: nextIndex, offset };
    const all = this.#partial.length === 0 ? changes : [...this.#partial, ...changes];
    const whole = offset === 0 ? all : all.filter(({ index }) => index < nextIndex);
    this.#partial = whole.length === all.length ? [] : all.slice(whole.length);
    this.#events = whole.map((change, at) => eventOf(change, whole[at + 1]?.index !== change.index));
    this.#at = 0;
  }

  async #readSnapshot(): Promise<void> {
    const { entries, index } = await this.#source.readAll(this.#signal);
    this.#position = { index: index + 1, offset: 0 };
    this.#partial = [];
    this.#events = [{ kind: "snapshot", entries, index }];
    this.#at = 0;
  }
}

function eventOf({ key, value, version, index }: KeyChange, isLast: boolean): WatchEvent {
  return version === 0 ? { kind: "delete", key, index, isLast } : { kind: "put", key, value, version, index, isLast };
}

function selectionOf(target: WatchTarget): WatchSelection {
  if (typeof target !== "object" || target === null) {
    throw new ClerkError("invalid", `Cannot watch ${typeText(target)}: give an object with a key or a prefix`);
  }
  return "key" in target ? { isPrefix: false, key: target.key } : { isPrefix: true, key: target.prefix };
}

function problemOf({ isPrefix, key }: WatchSelection, fromIndex: number | undefined): string | null {
  const limits = { name: "fromIndex", least: 1, most: maxCounter };
  const problem = fromIndex === undefined ? null : integerProblem(fromIndex, limits);
  return problem ?? textProblem(key, isPrefix ? prefixLimits : keyLimits);
}

/** Attempts, if the servers have forgotten changes from between two pages. */
const maxAttempts = 5;

/** All keys of a selection at one moment. */
export interface WatchedState {
  /** The keys with values and versions, in order. */
  readonly entries: readonly RangeEntry[];
  /** The last command that had been executed. */
  readonly index: number;
}

/**
 * Reads all watched keys as of one moment, page by page; `ask` reads changes, `range` a page.
 *
 * Other clients may write between two pages, so pages may show different moments. To bring all to the moment of the last
 * one, read the changes in between from the history and apply them. A page may already contain some of them; that does no
 * harm, since the last change of each key wins.
 */
export async function readWatched(
  ask: WatchSource["ask"],
  range: (options: RangeOptions) => Promise<Page<RangeEntry>>,
  selection: WatchSelection,
  signal: AbortSignal,
): Promise<WatchedState> {
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const state = await readOnce(ask, range, selection, signal);
    if (state !== null) return state;
  }
  throw new ClerkError("timeout", "Cannot read the watched keys: they change faster than they can be read");
}

async function readOnce(
  ask: WatchSource["ask"],
  range: (options: RangeOptions) => Promise<Page<RangeEntry>>,
  { isPrefix, key }: WatchSelection,
  signal: AbortSignal,
): Promise<WatchedState | null> {
  // Send the prefix for a single key too: access tokens are checked against it.
  // No other key begins with one of the maximum size, and a bound after it would be too long.
  const keys = { prefix: key, ...(isPrefix || utf8Bytes(key) === maxKeyBytes ? {} : { to: `${key}\0` }) };
  const pages: Page<RangeEntry>[] = [];
  for (let cursor: string | null = null;;) {
    const from: string | null = cursor;
    const page: Page<RangeEntry> = await range({ ...keys, cursor: from, limit: maxPageKeys, signal });
    pages.push(page);
    cursor = page.cursor;
    if (cursor === null) break;
  }
  const entries = pages.flatMap((page) => page.entries);
  const firstIndex = Math.min(...pages.map(({ index }) => index));
  const index = Math.max(...pages.map(({ index }) => index));
  if (firstIndex === index) return { entries, index };
  const changes = await changesUpTo(ask, { from: firstIndex + 1, to: index }, signal);
  if (changes === null) return null;
  const state = new Map(entries.map((entry) => [entry.key, entry]));
  for (const change of changes) {
    const { version, value } = change;
    if (version === 0) state.delete(change.key);
    else state.set(change.key, { key: change.key, version, value });
  }
  const sorted = [...state.values()].sort((a, b) => a.key < b.key ? -1 : 1);
  return { entries: sorted, index };
}

/** Returns the changes of the commands `from` to `to`; null if the servers have forgotten some. */
async function changesUpTo(
  ask: WatchSource["ask"],
  { from, to }: { readonly from: number; readonly to: number },
  signal: AbortSignal,
): Promise<readonly KeyChange[] | null> {
  const changes: KeyChange[] = [];
  for (let position: WatchPosition = { index: from, offset: 0 };;) {
    const reply = await ask(position, 0, signal);
    if (reply.kind === "compacted") return null;
    changes.push(...reply.changes.filter(({ index }) => index <= to));
    if (reply.isAll || reply.index > to) return changes;
    position = { index: reply.index, offset: reply.offset };
  }
}
