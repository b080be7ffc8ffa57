/**
 * The history of recent key changes, and the registry of watches that wait for changes.
 *
 * The history is not part of the replicated state. Each node keeps as much as its limits allow, and where the histories
 * of two nodes overlap, they are identical. Snapshots do not contain the history, so a node that restores a snapshot
 * has no earlier changes. A request for older changes is answered with "compacted".
 *
 * A transaction reports at most one change per key, even if it writes the key several times. Every write adds a change,
 * whether or not its key is watched, so recording must be cheap. A change takes one slot in a ring buffer, and refers
 * to a key and an entry that already exist. Keeping old values still has a cost. With many old values, garbage
 * collection makes a put about 10% slower, and large values take memory. A node therefore keeps only a small history
 * until it serves its first watch.
 *
 * @module
 */
import { maxAnswerChanges, maxWaitingWatches } from "../limits.ts";
import type { StoreChanges, StoreEntry } from "./store.ts";
import type { Value } from "../values.ts";
import { utf8Bytes } from "../../raft/encoding/fields.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";

/** These thresholds are not replicated, so they may differ between nodes. */
const thresholds = defineThresholds("kvWatches", {
  /** Maximum number of changes that a node keeps; the ring buffer rounds this number up to a power of two. */
  historyChanges: { normal: 65_536, tiny: 4 },
  /** Maximum bytes of changes that a node keeps, including their full values. */
  historyBytes: { normal: 32 * 1024 * 1024, tiny: 512 },
  /** `idleChanges` and `idleBytes` replace the two limits above until the node serves its first watch. */
  idleChanges: { normal: 1_024, tiny: 1 },
  idleBytes: { normal: 1024 * 1024, tiny: 128 },
  /** The initial capacity of the ring buffer. */
  firstCapacity: { normal: 256, tiny: 1 },
  /** Maximum number of changes in one answer. */
  answerChanges: { normal: maxAnswerChanges, tiny: 1 },
});

/** The keys of a watch: a single key, or all keys with a prefix. */
export interface WatchSelection {
  /** Whether `key` is a prefix. */
  readonly isPrefix: boolean;
  /** The key or the prefix; a prefix may be "". */
  readonly key: string;
}

/** The position after the last change that was read. It is valid on every node. */
export interface WatchPosition {
  /** The command to resume from; the changes of all earlier commands have been read. */
  readonly index: number;
  /** The number of changes to skip in the command at `index`, including changes to keys that are not watched. */
  readonly offset: number;
}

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
interface WatchListener {
  /** Called when the command with the sequence number `index` has changed `key`. */
  changed(key: string, index: number): void;
  /** Called when the history was cleared. Watches that are waiting may have missed changes. */
  restarted(): void;
}

/** Settings of a {@link WatchHistory}; only tests change the defaults. */
export interface WatchHistoryOptions {
  /** Maximum number of changes in the history; a power of two. */
  readonly maxEvents?: number;
  /** Maximum bytes of changes in the history. */
  readonly maxHistoryBytes?: number;
}

/** The overhead in bytes that is counted for each change, in addition to its key and value. */
const changeOverheadBytes = 64;

/** A ring buffer of the latest changes. */
export class WatchHistory implements StoreChanges {
  /** Notified after each command; null while no watch waits. */
  listener: WatchListener | null = null;
  /**
   * Positions up to this index were issued by other clusters. Index 1 is an exception, because it means "from the
   * beginning" in any cluster.
   */
  foreignUpTo = 0;
  readonly #maxEvents: number;
  /** The current limit on the capacity, at most `#maxEvents`. */
  #limitEvents: number;
  readonly #maxBytes: number;
  /** The current limit on the bytes of all changes, at most `#maxBytes`. */
  #limitBytes: number;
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
  /** Total bytes of the changes in the ring buffer, at most `#limitBytes`. */
  #bytes = 0;
  /**
   * The buffer has all changes of the commands after this index. Changes of earlier commands, and of this one, may be
   * missing.
   */
  #floor = 0;
  /** Sequence number of the current or last command. */
  #index = 0;
  /** The number of the first change made by the command `#index`. */
  #mark = 0;

  /** Creates an empty history. */
  constructor(options: WatchHistoryOptions = {}) {
    this.#maxEvents = options.maxEvents ?? thresholds.historyChanges;
    this.#maxBytes = options.maxHistoryBytes ?? thresholds.historyBytes;
    this.#limitEvents = Math.min(thresholds.idleChanges, this.#maxEvents);
    this.#limitBytes = Math.min(thresholds.idleBytes, this.#maxBytes);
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
    while (this.#first < this.#next) this.#drop();
    this.#index = this.#floor = index;
    this.#mark = this.#next;
    this.listener?.restarted();
  }

  /** Called before a command is executed. */
  begin(index: number): void {
    this.#index = index;
    this.#mark = this.#next;
  }

  /** Called after a command was executed. */
  end(): void {
    const { listener } = this;
    if (listener === null) return;
    for (let at = Math.max(this.#mark, this.#first); at < this.#next; at++) {
      listener.changed(this.#keys[at & (this.#capacity - 1)] ?? "", this.#index);
    }
  }

  /** See {@link StoreChanges}. */
  changed(key: string, entry: StoreEntry | undefined): void {
    if (this.#next - this.#first === this.#capacity) this.#growOrDrop();
    const slot = this.#next++ & (this.#capacity - 1);
    this.#indexes[slot] = this.#index;
    this.#keys[slot] = key;
    this.#entries[slot] = entry;
    this.#bytes += changeBytes(key, entry);
    while (this.#bytes > this.#limitBytes) this.#drop();
  }

  /** See {@link StoreChanges}. */
  get count(): number {
    return this.#next;
  }

  /** See {@link StoreChanges}. */
  rollBack(count: number): void {
    while (this.#next > count && this.#next > this.#first) {
      const slot = --this.#next & (this.#capacity - 1);
      this.#bytes -= changeBytes(this.#keys[slot] ?? "", this.#entries[slot]);
      this.#clear(slot);
    }
  }

  /**
   * Reads up to `maxBytes` of changes, starting at a position. Returns at least one change if there is any, whatever
   * its size.
   */
  read(selection: WatchSelection, from: WatchPosition, maxBytes: number): WatchReading {
    this.#limitEvents = this.#maxEvents;
    this.#limitBytes = this.#maxBytes;
    if (from.index <= this.#floor) return { kind: "compacted", firstIndex: this.#floor + 1 };
    if (from.index > 1 && from.index <= this.foreignUpTo) {
      return { kind: "compacted", firstIndex: this.foreignUpTo + 1 };
    }
    const changes: KeyChange[] = [];
    let bytes = 0;
    for (let at = this.#firstOf(from.index) + from.offset; at < this.#next; at++) {
      const slot = at & (this.#capacity - 1);
      const key = this.#keys[slot] ?? "";
      if (selection.isPrefix ? !key.startsWith(selection.key) : key !== selection.key) continue;
      const index = this.#indexes[slot] ?? 0;
      const entry = this.#entries[slot];
      bytes += utf8Bytes(key) + (entry?.bytes ?? 0) + changeOverheadBytes;
      if (changes.length === thresholds.answerChanges || (bytes > maxBytes && changes.length > 0)) {
        return { kind: "changes", changes, index, offset: at - this.#firstOf(index), isAll: false };
      }
      changes.push({ index, key, version: entry?.version ?? 0, value: entry?.value ?? "" });
    }
    return { kind: "changes", changes, index: Math.max(from.index, this.#index + 1), offset: 0, isAll: true };
  }

  /** Returns the number of the first change whose command is `index` or later. */
  #firstOf(index: number): number {
    let low = this.#first;
    let high = this.#next;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if ((this.#indexes[middle & (this.#capacity - 1)] ?? 0) < index) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Drops the oldest change. The history of the command that made this change is then incomplete. */
  #drop(): void {
    const isFromCurrentCommand = this.#first >= this.#mark;
    const slot = this.#first++ & (this.#capacity - 1);
    // A command may make more changes than the history holds. `end` will not see this key, so notify its watches now.
    if (isFromCurrentCommand) this.listener?.changed(this.#keys[slot] ?? "", this.#index);
    this.#floor = this.#indexes[slot] ?? 0;
    this.#bytes -= changeBytes(this.#keys[slot] ?? "", this.#entries[slot]);
    this.#clear(slot);
  }

  #clear(slot: number): void {
    this.#keys[slot] = "";
    this.#entries[slot] = undefined;
  }

  #growOrDrop(): void {
    if (this.#capacity >= this.#limitEvents) return this.#drop();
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
 * Returns the size that is counted for a change. The key is measured in UTF-16 code units, so that it need not be
 * scanned.
 */
function changeBytes(key: string, entry: StoreEntry | undefined): number {
  return key.length + (entry?.bytes ?? 0) + changeOverheadBytes;
}

/** A watch that waits for changes. */
export interface WaitingWatch {
  /** The watched keys. */
  readonly selection: WatchSelection;
  /** The first position that the client has not seen. */
  readonly from: WatchPosition;
  /** The long-poll timeout, in milliseconds. */
  readonly waitMs: number;
  /** Maximum bytes of changes in the answer. An answer with a single change may exceed it. */
  readonly maxBytes: number;
  /** Called once, with the changes. */
  readonly answer: (answer: WatchReading) => void;
  /** Returns whether the client still waits for the answer. */
  readonly isWanted: () => boolean;
}

interface WatchRegistryOptions {
  readonly history: WatchHistory;
  readonly clock: Clock;
  /** See `maxWaitingWatches` in `kv/limits.ts`. */
  readonly maxWaiting?: number;
}

interface Waiter {
  readonly watch: WaitingWatch;
  readonly timer: Timer;
  /** The client has seen all changes before this position. */
  from: WatchPosition;
}

/**
 * Holds watches on a server until one of their keys changes, they time out, or the server stops.
 *
 * A change costs nothing for watches of other keys. The registry looks up watches by the changed key, and by one prefix
 * of that key for each prefix length that is being watched. All changes from one turn of the event loop are sent
 * together. A waiting watch costs a timer and a few hundred bytes, so the number of watches is limited.
 */
export class WatchRegistry implements WatchListener {
  readonly #history: WatchHistory;
  readonly #clock: Clock;
  readonly #maxWaiting: number;
  readonly #waiters = new Set<Waiter>();
  /** The waiters, indexed by watched key and by watched prefix. No set is empty. */
  readonly #byKey = new Map<string, Set<Waiter>>();
  readonly #byPrefix = new Map<string, Set<Waiter>>();
  /** The number of distinct watched prefixes of each length. */
  readonly #prefixLengths = new Map<number, number>();
  /** Watches whose keys have changed in this turn of the event loop. */
  #affected = new Set<Waiter>();

  constructor(options: WatchRegistryOptions) {
    this.#history = options.history;
    this.#clock = options.clock;
    this.#maxWaiting = options.maxWaiting ?? maxWaitingWatches;
  }

  /** Number of waiting watches. */
  get size(): number {
    return this.#waiters.size;
  }

  /** Adds a watch whose client has seen all changes so far; returns false if there are too many watches. */
  wait(watch: WaitingWatch): boolean {
    if (this.#waiters.size >= this.#maxWaiting) this.#removeAbandoned();
    if (this.#waiters.size >= this.#maxWaiting) return false;
    const timer = this.#clock.after(watch.waitMs, () => this.#timeOut(waiter));
    const waiter: Waiter = { watch, timer, from: watch.from };
    this.#waiters.add(waiter);
    const { isPrefix, key } = watch.selection;
    const groups = isPrefix ? this.#byPrefix : this.#byKey;
    const group = groups.get(key);
    if (group !== undefined) group.add(waiter);
    else {
      groups.set(key, new Set([waiter]));
      if (isPrefix) this.#prefixLengths.set(key.length, (this.#prefixLengths.get(key.length) ?? 0) + 1);
    }
    this.#history.listener = this;
    return true;
  }

  /** See {@link WatchListener}. */
  changed(key: string, index: number): void {
    this.#affect(this.#byKey.get(key), index);
    for (const length of this.#prefixLengths.keys()) {
      if (length <= key.length) this.#affect(this.#byPrefix.get(key.slice(0, length)), index);
    }
  }

  /** See {@link WatchListener}. */
  restarted(): void {
    for (const waiter of this.#waiters) this.#add(waiter);
  }

  /**
   * Answers all waiting watches when the server stops. Each answer contains the current position, so the client can
   * resume without a gap even on a server whose history starts at that position.
   */
  close(): void {
    for (const waiter of [...this.#waiters]) this.#timeOut(waiter);
  }

  #affect(group: Set<Waiter> | undefined, index: number): void {
    if (group === undefined) return;
    for (const waiter of group) {
      if (this.#affected.has(waiter) || index < waiter.from.index) continue;
      // All changes between `waiter.from` and `index` were to other keys. Skip them, since the history may have dropped
      // them.
      waiter.from = { index, offset: 0 };
      this.#add(waiter);
    }
  }

  #add(waiter: Waiter): void {
    if (this.#affected.size === 0) queueMicrotask(() => this.#answerAffected());
    this.#affected.add(waiter);
  }

  #answerAffected(): void {
    const affected = this.#affected;
    this.#affected = new Set();
    for (const waiter of affected) {
      if (!this.#waiters.has(waiter)) continue;
      const { watch, from } = waiter;
      const reading = this.#history.read(watch.selection, from, watch.maxBytes);
      // If the history was cleared, there may be no change for this watch.
      if (reading.kind === "changes" && reading.changes.length === 0) continue;
      this.#remove(waiter);
      watch.answer(reading);
    }
  }

  #timeOut(waiter: Waiter): void {
    const { watch, from } = waiter;
    this.#remove(waiter);
    if (this.#affected.delete(waiter)) {
      return watch.answer(this.#history.read(watch.selection, from, watch.maxBytes));
    }
    const index = Math.max(from.index, this.#history.index + 1);
    watch.answer({ kind: "changes", changes: [], index, offset: 0, isAll: true });
  }

  #removeAbandoned(): void {
    for (const waiter of [...this.#waiters]) {
      if (!waiter.watch.isWanted()) this.#remove(waiter);
    }
  }

  #remove(waiter: Waiter): void {
    waiter.timer.cancel();
    this.#waiters.delete(waiter);
    const { isPrefix, key } = waiter.watch.selection;
    const groups = isPrefix ? this.#byPrefix : this.#byKey;
    const group = groups.get(key);
    group?.delete(waiter);
    if (group?.size === 0) {
      groups.delete(key);
      if (isPrefix) {
        const left = (this.#prefixLengths.get(key.length) ?? 1) - 1;
        if (left > 0) this.#prefixLengths.set(key.length, left);
        else this.#prefixLengths.delete(key.length);
      }
    }
    if (this.#waiters.size === 0) this.#history.listener = null;
  }
}
