/**
 * The latest changes of the keys, in order, for watches.
 *
 * The history is not part of the replicated state. Each node keeps its own, as long as the limits allow. Snapshots do not
 * contain it, so a node that restores one has no earlier changes. The changes that nodes have in common are equal. A request
 * for older changes is answered with "compacted".
 *
 * A transaction changes a key at most once, even if it writes it several times. Every write adds a change, watched or not,
 * so that must be cheap: it takes one place in a ring, which refers to a key and an entry that exist anyway. Old values are
 * not free, though: many of them cost the garbage collector a tenth of the time of a put, and large ones take memory. So a
 * node keeps a small history until it serves its first watch.
 *
 * @module
 */
import { maxAnswerChanges, maxWaitingWatches } from "../limits.ts";
import type { StoreChanges, StoreEntry } from "./store.ts";
import type { Value } from "../values.ts";
import { utf8Bytes } from "../../raft/encoding/fields.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";

/** Not replicated: nodes may differ. */
const thresholds = defineThresholds("kvWatches", {
  /** Changes that a node keeps; the ring rounds this up to a power of two. */
  historyChanges: { normal: 65_536, tiny: 4 },
  /** Bytes of those changes, whole values included. */
  historyBytes: { normal: 32 * 1024 * 1024, tiny: 512 },
  /** The same two on a node that has not served a watch yet. */
  idleChanges: { normal: 1_024, tiny: 1 },
  idleBytes: { normal: 1024 * 1024, tiny: 128 },
  /** Changes that the ring holds before it first grows. */
  firstCapacity: { normal: 256, tiny: 1 },
  /** Changes in one answer. */
  answerChanges: { normal: maxAnswerChanges, tiny: 1 },
});

/** The keys of a watch: one, or all that begin with a prefix. */
export interface WatchSelection {
  /** Whether `key` is a prefix. */
  readonly isPrefix: boolean;
  /** The key or the prefix; a prefix may be "". */
  readonly key: string;
}

/** The position after the last change that was read. Means the same on all nodes. */
export interface WatchPosition {
  /** The command to go on with; all earlier ones were read. */
  readonly index: number;
  /** Number of changes of that command that were read, including those of other keys. */
  readonly offset: number;
}

/** A key after a command has changed it. */
export interface KeyChange {
  /** The number of the command. */
  readonly index: number;
  /** The key. */
  readonly key: string;
  /** Its version; 0 if it was deleted. */
  readonly version: number;
  /** Its value; "" if it was deleted. Bytes must not be written to. */
  readonly value: Value;
}

/** The result of reading the history. */
export type WatchReading =
  /** Changes in order, and the next position. `isAll` if there are no more at present. */
  | { readonly kind: "changes"; readonly changes: readonly KeyChange[]; readonly isAll: boolean } & WatchPosition
  /** The history no longer has the changes before `firstIndex`. */
  | { readonly kind: "compacted"; readonly firstIndex: number };

/** Notified after each command about the keys that it has changed. */
interface WatchListener {
  /** The command `index` has changed `key`. */
  changed(key: string, index: number): void;
  /** The history was cleared: waiting watches may have missed changes. */
  restarted(): void;
}

/** Settings of a {@link WatchHistory}; only tests change the defaults. */
export interface WatchHistoryOptions {
  /** Changes that the history keeps; a power of two. */
  readonly maxEvents?: number;
  /** Bytes of those changes. */
  readonly maxHistoryBytes?: number;
}

/** Bytes that a change counts in addition to its key and value. */
const changeOverheadBytes = 64;

/** The latest changes. */
export class WatchHistory implements StoreChanges {
  /** Notified after each command; null while no watch waits. */
  listener: WatchListener | null = null;
  /** Positions up to this index are those of other clusters, except 1, which means "from the beginning". */
  foreignUpTo = 0;
  readonly #maxEvents: number;
  /** Present limit of the ring's capacity; <= #maxEvents. */
  #mostEvents: number;
  readonly #maxBytes: number;
  /** Present limit of the changes' bytes; <= #maxBytes. */
  #limitBytes: number;
  /** The ring's capacity, a power of two. A change with place p is stored at p modulo the capacity. */
  #capacity: number;
  #indexes: Float64Array;
  #keys: string[];
  #entries: (StoreEntry | undefined)[];
  /** Places of the oldest change and of the next one; #first <= #next <= #first + #capacity. */
  #first = 0;
  #next = 0;
  /** Bytes of all changes in the ring; <= #limitBytes. */
  #bytes = 0;
  /** The ring has all changes after this index; those up to it may be incomplete. */
  #floor = 0;
  /** Number of the present command, or of the last one. */
  #index = 0;
  /** Place of that command's first change. */
  #mark = 0;

  /** An empty history. */
  constructor(options: WatchHistoryOptions = {}) {
    this.#maxEvents = options.maxEvents ?? thresholds.historyChanges;
    this.#maxBytes = options.maxHistoryBytes ?? thresholds.historyBytes;
    this.#mostEvents = Math.min(thresholds.idleChanges, this.#maxEvents);
    this.#limitBytes = Math.min(thresholds.idleBytes, this.#maxBytes);
    this.#capacity = 1;
    while (this.#capacity < Math.min(thresholds.firstCapacity, this.#maxEvents)) this.#capacity *= 2;
    this.#indexes = new Float64Array(this.#capacity);
    this.#keys = new Array(this.#capacity).fill("");
    this.#entries = new Array(this.#capacity).fill(undefined);
  }

  /** Number of the last command; 0 before the first. */
  get index(): number {
    return this.#index;
  }

  /** Clears the history. It then has the changes after `index`. */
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
    if (this.#next - this.#first === this.#capacity) this.#makeRoom();
    const place = this.#next++ & (this.#capacity - 1);
    this.#indexes[place] = this.#index;
    this.#keys[place] = key;
    this.#entries[place] = entry;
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
      const place = --this.#next & (this.#capacity - 1);
      this.#bytes -= changeBytes(this.#keys[place] ?? "", this.#entries[place]);
      this.#forget(place);
    }
  }

  /** Reads the changes from a position on, up to `maxBytes`; only a single larger change exceeds that. */
  read(selection: WatchSelection, from: WatchPosition, maxBytes: number): WatchReading {
    this.#mostEvents = this.#maxEvents;
    this.#limitBytes = this.#maxBytes;
    if (from.index <= this.#floor) return { kind: "compacted", firstIndex: this.#floor + 1 };
    if (from.index > 1 && from.index <= this.foreignUpTo) {
      return { kind: "compacted", firstIndex: this.foreignUpTo + 1 };
    }
    const changes: KeyChange[] = [];
    let bytes = 0;
    for (let at = this.#firstOf(from.index) + from.offset; at < this.#next; at++) {
      const place = at & (this.#capacity - 1);
      const key = this.#keys[place] ?? "";
      if (selection.isPrefix ? !key.startsWith(selection.key) : key !== selection.key) continue;
      const index = this.#indexes[place] ?? 0;
      const entry = this.#entries[place];
      bytes += utf8Bytes(key) + (entry?.bytes ?? 0) + changeOverheadBytes;
      if (changes.length === thresholds.answerChanges || (bytes > maxBytes && changes.length > 0)) {
        return { kind: "changes", changes, index, offset: at - this.#firstOf(index), isAll: false };
      }
      changes.push({ index, key, version: entry?.version ?? 0, value: entry?.value ?? "" });
    }
    return { kind: "changes", changes, index: Math.max(from.index, this.#index + 1), offset: 0, isAll: true };
  }

  /** Returns the place of the first change of the command `index` or a later one. */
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

  /** Drops the oldest change; the changes of its command are then incomplete. */
  #drop(): void {
    const isOfPresentCommand = this.#first >= this.#mark;
    const place = this.#first++ & (this.#capacity - 1);
    // A command may change more than the history holds. `end` no longer sees this key, and its watches would miss the change.
    if (isOfPresentCommand) this.listener?.changed(this.#keys[place] ?? "", this.#index);
    this.#floor = this.#indexes[place] ?? 0;
    this.#bytes -= changeBytes(this.#keys[place] ?? "", this.#entries[place]);
    this.#forget(place);
  }

  #forget(place: number): void {
    this.#keys[place] = "";
    this.#entries[place] = undefined;
  }

  #makeRoom(): void {
    if (this.#capacity >= this.#mostEvents) return this.#drop();
    const [indexes, keys, entries] = [this.#indexes, this.#keys, this.#entries];
    const mask = this.#capacity - 1;
    this.#capacity *= 2;
    this.#indexes = new Float64Array(this.#capacity);
    this.#keys = new Array(this.#capacity).fill("");
    this.#entries = new Array(this.#capacity).fill(undefined);
    for (let at = this.#first; at < this.#next; at++) {
      const place = at & (this.#capacity - 1);
      this.#indexes[place] = indexes[at & mask] ?? 0;
      this.#keys[place] = keys[at & mask] ?? "";
      this.#entries[place] = entries[at & mask];
    }
  }
}

/** Returns the bytes that a change counts in the history. A key counts its UTF-16 units, whose number is known without a pass over it. */
function changeBytes(key: string, entry: StoreEntry | undefined): number {
  return key.length + (entry?.bytes ?? 0) + changeOverheadBytes;
}

/** A watch that waits. */
export interface WaitingWatch {
  /** Which keys. */
  readonly selection: WatchSelection;
  /** The first position that the client has not seen. */
  readonly from: WatchPosition;
  /** How long it may wait, in milliseconds. */
  readonly waitMs: number;
  /** Bytes of changes in an answer, exceeded only by a single larger change. */
  readonly maxBytes: number;
  /** Called once, with the changes. */
  readonly answer: (answer: WatchReading) => void;
  /** Returns whether the client still waits for the answer. */
  readonly isWanted: () => boolean;
}

interface WatchRegistryOptions {
  /** The changes. */
  readonly history: WatchHistory;
  readonly clock: Clock;
  /** See `maxWaitingWatches` in limits. */
  readonly maxWaiting?: number;
}

interface Waiter {
  readonly watch: WaitingWatch;
  readonly timer: Timer;
  /** The client has seen all changes before this position. */
  from: WatchPosition;
}

/**
 * The watches that wait on a server until one of their keys changes, their time is up, or the server stops.
 *
 * A change costs nothing for watches of other keys: watches are looked up by the changed key, and by its prefixes of those
 * lengths that are watched. All changes of one turn of the event loop are sent together. A waiting watch costs a timer and
 * some hundred bytes; their number is limited.
 */
export class WatchRegistry implements WatchListener {
  readonly #history: WatchHistory;
  readonly #clock: Clock;
  readonly #maxWaiting: number;
  readonly #waiters = new Set<Waiter>();
  /** Watches of one key by key, and watches of a prefix by prefix. No set is empty. */
  readonly #byKey = new Map<string, Set<Waiter>>();
  readonly #byPrefix = new Map<string, Set<Waiter>>();
  /** Number of different watched prefixes by their length. */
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

  /** Adds a watch whose client has seen all changes up to now; returns false if there are too many. */
  wait(watch: WaitingWatch): boolean {
    if (this.#waiters.size >= this.#maxWaiting) this.#forgetUnwanted();
    if (this.#waiters.size >= this.#maxWaiting) return false;
    const timer = this.#clock.after(watch.waitMs, () => this.#timeIsUp(waiter));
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
   * Answers all waiting watches, since the server stops. The answer contains the present position, so the client can go on
   * without a gap on a server that has only later changes.
   */
  close(): void {
    for (const waiter of [...this.#waiters]) this.#timeIsUp(waiter);
  }

  #affect(group: Set<Waiter> | undefined, index: number): void {
    if (group === undefined) return;
    for (const waiter of group) {
      if (this.#affected.has(waiter) || index < waiter.from.index) continue;
      // The changes in between were to other keys; skip them, since the history may have dropped them.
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
      // After a restart of the history there may be no change for this watch.
      if (reading.kind === "changes" && reading.changes.length === 0) continue;
      this.#remove(waiter);
      watch.answer(reading);
    }
  }

  #timeIsUp(waiter: Waiter): void {
    const { watch, from } = waiter;
    this.#remove(waiter);
    if (this.#affected.delete(waiter)) {
      return watch.answer(this.#history.read(watch.selection, from, watch.maxBytes));
    }
    const index = Math.max(from.index, this.#history.index + 1);
    watch.answer({ kind: "changes", changes: [], index, offset: 0, isAll: true });
  }

  #forgetUnwanted(): void {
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
