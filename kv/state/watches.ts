/**
 * The history of recent key changes, from which watches read.
 *
 * The history is not part of the replicated state. Each node keeps as many changes as its limits allow. If the
 * histories of two nodes cover the same command, they have the same changes for it. Snapshots do not contain the
 * history, so a node that restores a snapshot has no changes from before that snapshot. Changes that no longer fit go
 * to the archive (`watch_archive.ts`). If a watch asks for changes that are neither in the history nor in the archive,
 * the answer is "compacted".
 *
 * A transaction reports at most one change per key, even if it writes the key several times. Every write adds a change,
 * whether or not its key is watched, so recording must be cheap. A change takes one slot in a ring buffer, and refers
 * to a key and an entry that already exist. Keeping old values still costs memory and garbage collection time. A node
 * keeps the old values even if it serves no watch, because it must be able to take over the watches of a failed node.
 * Until a watch first reads the history, however, the node keeps only a few large values (see `unreadLargeBytes`).
 *
 * @module
 */
import { maxAnswerChanges } from "../limits.ts";
import { stringMemory } from "./memory.ts";
import type { StoreChanges, StoreEntry } from "./store.ts";
import { selects, WatchArchive, type WatchPosition, type WatchSelection } from "./watch_archive.ts";
import type { Value } from "../values.ts";
import { utf8Bytes } from "../../raft/encoding/fields.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";

export type { WatchPosition, WatchSelection };

/** These thresholds are not replicated, so they may differ between nodes. */
const thresholds = defineThresholds("kvWatches", {
  /** Maximum number of changes that a node keeps; the ring buffer rounds this number up to a power of two. */
  historyChanges: { normal: 65_536, tiny: 4 },
  /** Maximum bytes of changes that a node keeps, including their full values. */
  historyBytes: { normal: 32 * 1024 * 1024, tiny: 512 },
  /** Maximum bytes of one generation of the archive. */
  archiveBytes: { normal: 4 * 1024 * 1024, tiny: 32 * 1024 },
  /** The initial capacity of the ring buffer. */
  firstCapacity: { normal: 256, tiny: 1 },
  /** Maximum number of changes in one answer. */
  answerChanges: { normal: maxAnswerChanges, tiny: 1 },
});

/**
 * Each shard has its own history. Together, the histories of a shard group get the memory of this many full-size
 * histories.
 */
export const historiesPerGroup = 2;

/** A change of at least this many bytes is large. */
const largeChangeBytes = 256 * 1024;

/** Maximum bytes of large changes in a history that has never been read. */
const unreadLargeBytes = 2 * 1024 * 1024;

/** The history of a shard gets at least this fraction of the full size, however many shards the group serves. */
const minHistoryShare = 1 / 32;

/**
 * Whenever new changes have filled this fraction of the history, the node sends the current position to all waiting
 * watches. Otherwise the position of an idle watch would become older than the history.
 */
const progressShare = 1 / 4;

/** The state of a key after a command changed it. */
export interface KeyChange {
  /** The sequence number of the command. */
  readonly index: number;
  /** The key. */
  readonly key: string;
  /** The new version; 0 if the key was deleted. */
  readonly version: number;
  /** The new value; "" if the key was deleted. Do not mutate the bytes. */
  readonly value: Value;
}

/** The result of reading the history. */
export type WatchReading =
  /** Changes in order, and the next position. `isAll` is true if the reader has caught up. */
  | { readonly kind: "changes"; readonly changes: readonly KeyChange[]; readonly isAll: boolean } & WatchPosition
  /** The history no longer has the changes before `firstIndex`. */
  | { readonly kind: "compacted"; readonly firstIndex: number };

/** A listener that is notified, after each command, of the keys that the command has changed. */
export interface WatchListener {
  /** Called when the command with the sequence number `index` has changed `key`. */
  changed(key: string, index: number): void;
  /** Called when the history was cleared. Watches that are waiting may have missed changes. */
  restarted(): void;
  /** Called when waiting watches should get the current position. Returns false if it should be called again later. */
  reportProgress(): boolean;
}

/** Settings of a {@link WatchHistory}. */
export interface WatchHistoryOptions {
  /** Maximum number of changes in the history; a power of two. */
  readonly maxEvents?: number;
  /** Maximum bytes of changes in the history. */
  readonly maxHistoryBytes?: number;
  /** Maximum bytes of one generation of the archive. */
  readonly maxArchiveBytes?: number;
  /** How many bytes of keys and values the node's memory can hold. A history takes at most an eighth of that. */
  readonly fitBytes?: number;
  /** Returns the number of shards that this process serves. Their histories share memory. */
  readonly shardCount?: () => number;
}

/** The overhead in bytes that is counted for each change, in addition to its key and value. */
const changeOverheadBytes = 64;

/** A ring buffer of the latest changes. */
export class WatchHistory implements StoreChanges {
  /** Notified after each command; null while no watch waits. */
  listener: WatchListener | null = null;
  /**
   * This cluster's commands start above this index. A position at or below it must come from another cluster, so a read
   * from such a position is answered with "compacted". Index 1 is an exception, because it means "from the beginning"
   * in any cluster.
   */
  foreignUpTo = 0;
  readonly #maxEvents: number;
  readonly #maxBytes: number;
  readonly #maxArchiveBytes: number;
  readonly #shardCount: (() => number) | undefined;
  /** The fraction of `#maxBytes` and `#maxArchiveBytes` that this history may use; at most 1. */
  #share = 1;
  #archive = new WatchArchive(0);
  /**
   * The capacity of the ring buffer, a power of two. Changes are numbered consecutively, and change number `n` is
   * stored in slot `n % capacity`.
   */
  #capacity: number;
  #indexes: Float64Array;
  #keys: string[];
  #entries: (StoreEntry | undefined)[];
  /**
   * `#first` is the number of the oldest change, and `#next` is the number that the next change will get. They differ
   * by at most `#capacity`.
   */
  #first = 0;
  #next = 0;
  /** Total bytes of the changes in the ring buffer, at most `#share * #maxBytes`. */
  #bytes = 0;
  /** Total bytes of the large changes in the ring buffer, and the limit on that total. */
  #largeBytes = 0;
  #maxLargeBytes = unreadLargeBytes;
  /**
   * The buffer has all changes of the commands after this index. Changes of the commands up to and including this index
   * may be missing.
   */
  #floor = 0;
  /** The change number at which the command `#floor` starts. Valid only if one of its changes was dropped. */
  #floorMark = 0;
  /** Sequence number of the current or last command. */
  #index = 0;
  /** The change number at which the command `#index` starts. */
  #mark = 0;
  #clusterTimeMs = 0;
  /** The count and total bytes of the changes since the current position was last sent to the waiting watches. */
  #unreportedChanges = 0;
  #unreportedBytes = 0;

  /** Creates an empty history. */
  constructor(options: WatchHistoryOptions = {}) {
    this.#maxEvents = options.maxEvents ?? thresholds.historyChanges;
    this.#maxBytes = options.maxHistoryBytes ?? Math.min(thresholds.historyBytes, (options.fitBytes ?? Infinity) / 8);
    this.#maxArchiveBytes = options.maxArchiveBytes ??
      Math.min(thresholds.archiveBytes, (options.fitBytes ?? Infinity) / 64);
    this.#shardCount = options.shardCount;
    this.#capacity = 1;
    while (this.#capacity < Math.min(thresholds.firstCapacity, this.#maxEvents)) this.#capacity *= 2;
    this.#indexes = new Float64Array(this.#capacity);
    this.#keys = new Array(this.#capacity).fill("");
    this.#entries = new Array(this.#capacity).fill(undefined);
  }

  /** Sequence number of the last command, or 0 if no command has been executed. */
  get index(): number {
    return this.#index;
  }

  /** Clears the history, which then covers only the commands after `index`. */
  restart(index: number): void {
    while (this.#first < this.#next) this.#clear(this.#first++ & (this.#capacity - 1));
    this.#index = this.#floor = index;
    this.#archive = new WatchArchive(index);
    this.#mark = this.#next;
    this.listener?.restarted();
  }

  /** Called before a command is executed. */
  begin(index: number, clusterTimeMs: number = this.#clusterTimeMs): void {
    this.#index = index;
    this.#mark = this.#next;
    this.#clusterTimeMs = clusterTimeMs;
    if (this.#shardCount === undefined) return;
    this.#share = Math.max(minHistoryShare, Math.min(1, historiesPerGroup / this.#shardCount()));
  }

  /** Called after a command was executed. */
  end(): void {
    const { listener } = this;
    if (listener === null) return;
    for (let at = Math.max(this.#mark, this.#first); at < this.#next; at++) {
      listener.changed(this.#keys[at & (this.#capacity - 1)] ?? "", this.#index);
    }
    const isDue = this.#unreportedChanges >= progressShare * this.#maxEvents ||
      this.#unreportedBytes >= progressShare * this.#share * this.#maxBytes;
    if (isDue && listener.reportProgress()) this.#unreportedChanges = this.#unreportedBytes = 0;
  }

  /** See {@link StoreChanges}. */
  changed(key: string, entry: StoreEntry | undefined): void {
    if (this.#next - this.#first === this.#capacity) this.#growOrDrop();
    const slot = this.#next++ & (this.#capacity - 1);
    this.#indexes[slot] = this.#index;
    this.#keys[slot] = key;
    this.#entries[slot] = entry;
    const bytes = changeBytes(key, entry);
    this.#bytes += bytes;
    if (bytes >= largeChangeBytes) this.#largeBytes += bytes;
    this.#unreportedChanges++;
    this.#unreportedBytes += bytes;
    while (this.#bytes > this.#share * this.#maxBytes || this.#largeBytes > this.#maxLargeBytes) this.#drop();
  }

  /** See {@link StoreChanges}. */
  get count(): number {
    return this.#next;
  }

  /** See {@link StoreChanges}. */
  rollBack(count: number): void {
    while (this.#next > count && this.#next > this.#first) {
      const slot = --this.#next & (this.#capacity - 1);
      this.#clear(slot);
    }
    if (this.#next === count) return;
    this.#archive.rollBack({ index: this.#index, offset: count - this.#mark });
    this.#first = this.#next = count;
  }

  /**
   * Reads up to `maxBytes` of changes, starting at a position. Returns at least one change if there is any, whatever
   * its size.
   */
  read(selection: WatchSelection, from: WatchPosition, maxBytes: number): WatchReading {
    this.#maxLargeBytes = Infinity;
    if (from.index > 1 && from.index <= this.foreignUpTo) {
      return { kind: "compacted", firstIndex: Math.max(this.#floor, this.foreignUpTo) + 1 };
    }
    const archived = from.index > this.#floor ? [] : this.#archive.read(selection, from);
    if (archived === null) return { kind: "compacted", firstIndex: this.#floor + 1 };
    const changes: KeyChange[] = [];
    let bytes = 0;
    /** Adds a change to the answer. Returns false if the answer is full. */
    const add = (index: number, key: string, entry: StoreEntry | undefined): boolean => {
      bytes += utf8Bytes(key) + (entry?.bytes ?? 0) + changeOverheadBytes;
      if (changes.length === thresholds.answerChanges || (bytes > maxBytes && changes.length > 0)) return false;
      changes.push({ index, key, version: entry?.version ?? 0, value: entry?.value ?? "" });
      return true;
    };
    for (const { index, offset, key, entry } of archived) {
      if (!add(index, key, entry)) return { kind: "changes", changes, index, offset, isAll: false };
    }
    const start = from.index < this.#floor ? this.#first : this.#markOf(from.index) + from.offset;
    for (let at = Math.max(start, this.#first); at < this.#next; at++) {
      const slot = at & (this.#capacity - 1);
      const key = this.#keys[slot] ?? "";
      if (!selects(selection, key)) continue;
      const index = this.#indexes[slot] ?? 0;
      if (!add(index, key, this.#entries[slot])) {
        return { kind: "changes", changes, index, offset: at - this.#markOf(index), isAll: false };
      }
    }
    return { kind: "changes", changes, index: Math.max(from.index, this.#index + 1), offset: 0, isAll: true };
  }

  /**
   * Returns the number of the first change made by the command `index` or a later one. `index` must be at least
   * `#floor`.
   */
  #markOf(index: number): number {
    if (index === this.#floor) return this.#floorMark;
    let low = this.#first;
    let high = this.#next;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if ((this.#indexes[middle & (this.#capacity - 1)] ?? 0) < index) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Moves the oldest change to the archive. */
  #drop(): void {
    const isFromCurrentCommand = this.#first >= this.#mark;
    const at = this.#first++;
    const slot = at & (this.#capacity - 1);
    // A command may make more changes than the history holds. `end` notifies watches only of the changes that are still
    // in the buffer, so notify the watches of this key now.
    if (isFromCurrentCommand) this.listener?.changed(this.#keys[slot] ?? "", this.#index);
    const index = this.#indexes[slot] ?? 0;
    if (index !== this.#floor) this.#floorMark = at;
    this.#floor = index;
    const change = { index, offset: at - this.#floorMark, key: this.#keys[slot] ?? "", entry: this.#entries[slot] };
    this.#archive.add(change, this.#clusterTimeMs, this.#share * this.#maxArchiveBytes);
    this.#clear(slot);
  }

  /** Empties a slot that holds a change. */
  #clear(slot: number): void {
    const bytes = changeBytes(this.#keys[slot] ?? "", this.#entries[slot]);
    this.#bytes -= bytes;
    if (bytes >= largeChangeBytes) this.#largeBytes -= bytes;
    this.#keys[slot] = "";
    this.#entries[slot] = undefined;
  }

  #growOrDrop(): void {
    if (this.#capacity >= this.#maxEvents) return this.#drop();
    const [indexes, keys, entries] = [this.#indexes, this.#keys, this.#entries];
    const mask = this.#capacity - 1;
    this.#capacity *= 2;
    this.#indexes = new Float64Array(this.#capacity);
    this.#keys = new Array(this.#capacity).fill("");
    this.#entries = new Array(this.#capacity).fill(undefined);
    for (let at = this.#first; at < this.#next; at++) {
      const slot = at & (this.#capacity - 1);
      this.#indexes[slot] = indexes[at & mask] ?? 0;
      this.#keys[slot] = keys[at & mask] ?? "";
      this.#entries[slot] = entries[at & mask];
    }
  }
}

/**
 * Returns the size that is counted for a change. The key is measured in UTF-16 code units, because computing its UTF-8
 * size would require a scan.
 */
function changeBytes(key: string, entry: StoreEntry | undefined): number {
  const valueBytes = typeof entry?.value === "string" ? stringMemory(entry.value, entry.bytes) : entry?.bytes ?? 0;
  return key.length + valueBytes + changeOverheadBytes;
}
