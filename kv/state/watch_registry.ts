/**
 * The watches that wait at a node for changes.
 *
 * @module
 */
import { maxWaitingWatches } from "../limits.ts";
import type { WatchHistory, WatchListener, WatchPosition, WatchReading, WatchSelection } from "./watches.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";

/**
 * Maximum number of progress reports (see {@link WatchRegistry}) per millisecond. The rate is limited because each
 * report makes a client send a new request.
 */
const reportsPerMs = 10;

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
 * A change costs nothing for watches of other keys. The registry finds the affected watches by map lookups: one for the
 * changed key, and one for each distinct length of the watched prefixes. For example, if "a/" and "b/" are watched, a
 * change of "a/x" looks up the key "a/x" and the prefix "a/". All changes from one turn of the event loop are sent
 * together. A waiting watch costs a timer and a few hundred bytes, so the number of watches is limited.
 *
 * If only unwatched keys change, the registry sends a *progress report* from time to time: an answer that has the
 * current position, but no changes. This keeps the client's position recent. If this node dies, the client can resume
 * at another node, whose history still includes that position.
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
  /** The earliest time of the next progress reports, in monotonic milliseconds. */
  #nextReportsMs = -Infinity;

  constructor(options: WatchRegistryOptions) {
    this.#history = options.history;
    this.#clock = options.clock;
    this.#maxWaiting = options.maxWaiting ?? maxWaitingWatches;
  }

  /** Number of waiting watches. */
  get size(): number {
    return this.#waiters.size;
  }

  /** Adds a watch. Its client must have seen all changes so far. Returns false if there are too many watches. */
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

  /** See {@link WatchListener}. */
  reportProgress(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextReportsMs) return false;
    this.#nextReportsMs = nowMs + (this.#waiters.size - 1) / reportsPerMs;
    queueMicrotask(() => this.#answerAll());
    return true;
  }

  /**
   * Answers all waiting watches when the server stops. Each answer contains the current position, so the client can
   * resume on another server without missing a change. That server's history does not need to contain any earlier
   * change.
   */
  close(): void {
    this.#answerAll();
  }

  #answerAll(): void {
    for (const waiter of [...this.#waiters]) this.#timeOut(waiter);
  }

  #affect(group: Set<Waiter> | undefined, index: number): void {
    if (group === undefined) return;
    for (const waiter of group) {
      if (this.#affected.has(waiter) || index < waiter.from.index) continue;
      // All changes between `waiter.from` and `index` were to other keys. Skip them, because a read from the old
      // position could fail if the history has dropped them.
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
