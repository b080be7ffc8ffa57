/**
 * Keeps a node's memory independent of the length of its log. No rule of Raft depends on this file.
 *
 * - The oldest committed entries are *evicted*: they leave memory, and the log keeps their outline (`log_outline.ts`).
 * - The driver gets a limited window of entries to apply. If the state machine falls behind, or replays the log after a
 *   restart, the entries beyond that window wait on disk, and are loaded when their turn comes.
 *
 * Each of the two is limited to `maxCachedBytes`. Uncommitted entries have their own limit, `maxUncommittedBytes`.
 *
 * @module
 */
import type { RaftConfig } from "./config.ts";
import { entryBytes, type RaftLog } from "./log.ts";
import { entryHeapBytes } from "./log_outline.ts";
import type { Effects } from "./ready.ts";
import type { Entry, LogIndex } from "./types.ts";

/** An eviction leaves this share of `maxCachedBytes`, so that entries leave in batches. */
const keptShare = 3 / 4;

/** Hands out the entries to apply, and evicts entries. */
export class Eviction {
  readonly #config: RaftConfig;
  readonly #maxBytes: number;
  readonly #log: RaftLog;
  /** The batches that were handed out and are not completely applied, in order. */
  readonly #window: { readonly last: LogIndex; readonly bytes: number }[] = [];
  /** The sum of the sizes in `#window`. */
  #windowBytes = 0;
  #isLoading = false;
  /** The answer to the last load, until the next Ready. */
  #loaded: readonly Entry[] | null = null;
  /** The memory that the entries from `first` to `last` take. It spares counting them again for each Ready. */
  #counted = { first: 0, last: 0, bytes: 0 };

  constructor(config: RaftConfig, log: RaftLog) {
    this.#config = config;
    this.#maxBytes = config.maxCachedBytes ?? Infinity;
    this.#log = log;
  }

  /** Whether {@link takeCommitted} would return entries, or start a load. */
  get hasCommitted(): boolean {
    return this.#log.handedOut < this.#log.applicableIndex && !this.#isLoading && this.#windowBytes < this.#maxBytes;
  }

  /** Returns the next entries to apply. If they are evicted, returns none, and asks the driver to load them. */
  takeCommitted(effects: Effects): readonly Entry[] {
    const entries = this.hasCommitted ? this.#next(effects) : [];
    this.#loaded = null;
    const last = entries.at(-1)?.index;
    if (last === undefined) return entries;
    const bytes = entries.reduce((sum, entry) => sum + entryHeapBytes + entryBytes(entry), 0);
    this.#window.push({ last, bytes });
    this.#windowBytes += bytes;
    this.#log.handOut(last);
    return entries;
  }

  /** Accepts the answer to a load. */
  loaded(entries: readonly Entry[] | null): void {
    this.#isLoading = false;
    this.#loaded = entries;
  }

  /** Frees the window up to `index`. */
  applied(index: LogIndex): void {
    while ((this.#window[0]?.last ?? Infinity) <= index) this.#windowBytes -= this.#window.shift()?.bytes ?? 0;
  }

  /** Evicts the oldest entries if the committed ones take too much memory. */
  evict(): void {
    // Entries that are about to be handed out would have to be loaded again at once.
    if (this.hasCommitted) return;
    let bytes = this.#cachedBytes();
    if (bytes <= this.#maxBytes) return;
    let first = this.#log.firstIndex;
    for (; bytes > keptShare * this.#maxBytes; first++) bytes -= this.#memoryBetween(first - 1, first);
    this.#log.evictThrough(first - 1, this.#config);
    this.#counted = { ...this.#counted, first, bytes };
  }

  #next(effects: Effects): readonly Entry[] {
    const log = this.#log;
    const from = log.handedOut + 1;
    const last = log.lastToLoad(from);
    if (last === undefined) return log.slice(from, Infinity, this.#config.maxApplyBytes, log.applicableIndex);
    // A received snapshot may have overtaken the load.
    if (this.#loaded?.[0]?.index === from) return this.#loaded;
    this.#isLoading = true;
    const index = Math.min(last.index, log.applicableIndex);
    effects.loadEntries({ to: this.#config.id, from, last: { index, term: last.term } });
    return [];
  }

  /** Returns the memory of the entries that may be evicted: those that are committed and durable. */
  #cachedBytes(): number {
    const { firstIndex, applicableIndex } = this.#log;
    if (applicableIndex < firstIndex) return 0;
    if (this.#counted.first !== firstIndex) this.#counted = { first: firstIndex, last: firstIndex - 1, bytes: 0 };
    this.#counted.bytes += this.#memoryBetween(this.#counted.last, applicableIndex);
    this.#counted.last = applicableIndex;
    return this.#counted.bytes;
  }

  #memoryBetween(from: LogIndex, to: LogIndex): number {
    return this.#log.bytesBetween(from, to) + entryHeapBytes * (to - from);
  }
}
