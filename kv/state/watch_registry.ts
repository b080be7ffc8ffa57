/**
 * The watches that wait at a node for changes.
 *
 * @module
 */
import { maxWaitingWatches } from "../limits.ts";
import type { WatchHistory, WatchListener, WatchPosition, WatchReading, WatchSelection } from "./watches.ts";
import { type Linked, LinkedList } from "../../raft/collections/linked_list.ts";
import { PrefixTree } from "../../raft/collections/prefix_tree.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";
import { countWork } from "../../raft/ports/work.ts";

const thresholds = defineThresholds("kvWatchRegistry", {
  /** The mean time between two progress reports, in milliseconds. Each report makes a client send a new request. */
  reportMs: { normal: 1, tiny: 1 },
  /** Maximum number of answers in one turn of the event loop. A change in an answer counts as `changeCost` answers. */
  answersPerTurn: { normal: 1_024, tiny: 1 },
});

/** Progress reports are sent in groups of this size. */
const reportsAtOnce = 32;

const changeCost = 1 / 4;

/**
 * While more than `fewWatches` wait, long timeouts are rounded down to multiples of `timeoutStepMs`. The answers and
 * the next requests then share their timers, packets and read confirmations.
 */
const fewWatches = 128;
const timeoutStepMs = 200;

/**
 * If more watches arrive in one step than this rate allows, the timeouts of the rest are spread out. Otherwise they
 * would time out together and return together for ever.
 */
const calmWatchesPerMs = 3;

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
  /** See `Waiter.onCancel`. */
  readonly onCancel?: ((cancel: () => void) => void) | undefined;
}

interface WatchRegistryOptions {
  readonly history: WatchHistory;
  readonly clock: Clock;
  /** See `maxWaitingWatches` in `kv/limits.ts`. */
  readonly maxWaiting?: number;
}

interface Waiter extends Linked<Waiter> {
  readonly watch: WaitingWatch;
  readonly timeout: Timeout;
  /** The client has seen all changes before this position. */
  from: WatchPosition;
  /** The waiter's group in the tree; null while the waiter is affected, and after it was removed. */
  group: Group | null;
}

/** The waiters that time out together; never empty. */
interface Timeout {
  readonly atMs: number;
  readonly timer: Timer;
  readonly waiters: Set<Waiter>;
}

/** The waiters that watch the same string, as a key or as a prefix. At least one of the sets is not empty. */
interface Group {
  readonly text: string;
  readonly ofKey: Set<Waiter>;
  readonly ofPrefix: Set<Waiter>;
}

/**
 * Holds watches on a server until one of their keys changes, they time out, or the server stops.
 *
 * A change costs nothing for watches of other keys: the registry finds the affected watches by walking a prefix tree
 * along the changed key. All changes from one turn of the event loop are sent together. A waiting watch costs
 * about a kilobyte, so the number of watches is limited.
 *
 * If only unwatched keys change, the registry sends a *progress report* from time to time: an answer that has the
 * current position, but no changes. This keeps the client's position recent. If this node dies, the client can resume
 * at another node, whose history still includes that position. The watches that have waited longest get their reports
 * first. With thousands of watches, these are about to time out anyway, so writes cause no additional requests.
 */
export class WatchRegistry implements WatchListener {
  readonly #history: WatchHistory;
  readonly #clock: Clock;
  readonly #maxWaiting: number;
  /** All waiters, oldest first. */
  readonly #waiters = new LinkedList<Waiter>();
  #size = 0;
  /** The waiters that are not affected, by watched key or prefix. */
  readonly #groups = new PrefixTree<Group>();
  /** The waiters whose keys have changed, and that have not been answered yet. */
  readonly #affected = new Set<Waiter>();
  /** By monotonic time. */
  readonly #timeouts = new Map<number, Timeout>();
  #isAnswerScheduled = false;
  /** The waiters whose position is at most this index are due for a progress report. */
  #reportUpTo = 0;
  #isReportScheduled = false;
  /** The timers that continue the answers and the reports. */
  #answerTimer: Timer | null = null;
  #reportTimer: Timer | null = null;
  /** The earliest time of the next progress reports and of the next search for abandoned watches, in monotonic ms. */
  #nextReportsMs = -Infinity;
  #nextSweepMs = -Infinity;
  /** When the watches so far would have arrived at `calmWatchesPerMs`, in monotonic milliseconds. */
  #calmAtMs = -Infinity;
  /** By how much the last timeout was shortened, from 0 to 1. Steps of the golden ratio spread any number evenly. */
  #spread = 0;

  constructor(options: WatchRegistryOptions) {
    this.#history = options.history;
    this.#clock = options.clock;
    this.#maxWaiting = options.maxWaiting ?? maxWaitingWatches;
  }

  /** Number of waiting watches. */
  get size(): number {
    return this.#size;
  }

  /** Adds a watch. Its client must have seen all changes so far. Returns false if there are too many watches. */
  wait(watch: WaitingWatch): boolean {
    if (this.#size >= this.#maxWaiting) this.#removeAbandoned();
    if (this.#size >= this.#maxWaiting) return false;
    const timeout = this.#timeoutOf(watch);
    const waiter: Waiter = { watch, timeout, from: watch.from, group: null, previous: null, next: null };
    timeout.waiters.add(waiter);
    this.#waiters.add(waiter);
    this.#size++;
    this.#enter(waiter);
    this.#history.listener = this;
    watch.onCancel?.(() => this.#remove(waiter));
    return true;
  }

  /** See {@link WatchListener}. */
  changed(key: string, index: number): void {
    const groups = this.#groups.along(key);
    if (groups === null) return;
    for (const { text, ofKey, ofPrefix } of groups) {
      for (const waiter of ofPrefix) this.#affectAt(waiter, index);
      if (text.length === key.length) { for (const waiter of ofKey) this.#affectAt(waiter, index); }
    }
  }

  /** See {@link WatchListener}. */
  restarted(): void {
    for (const waiter of this.#waiters) this.#affect(waiter);
  }

  /** See {@link WatchListener}. */
  reportProgress(): void {
    this.#reportUpTo = this.#history.index;
    if (this.#isReportScheduled) return;
    this.#isReportScheduled = true;
    queueMicrotask(() => this.#report());
  }

  /**
   * Answers all waiting watches when the server stops. Each answer contains the current position, so the client can
   * resume on another server without missing a change. That server's history does not need to contain any earlier
   * change.
   */
  close(): void {
    for (const waiter of [...this.#waiters]) this.#answer(waiter);
  }

  #timeoutOf({ waitMs }: WaitingWatch): Timeout {
    const nowMs = this.#clock.monotonicMs();
    this.#calmAtMs = Math.min(Math.max(this.#calmAtMs, nowMs) + 1 / calmWatchesPerMs, nowMs + 2 * timeoutStepMs);
    let atMs = nowMs + waitMs;
    if (this.#calmAtMs > nowMs + timeoutStepMs) atMs -= waitMs / 2 * (this.#spread = (this.#spread + 0.618) % 1);
    if (this.#size > fewWatches && waitMs > 10 * timeoutStepMs) atMs -= atMs % timeoutStepMs;
    let timeout = this.#timeouts.get(atMs);
    if (timeout === undefined) {
      const waiters = new Set<Waiter>();
      const timer = this.#clock.after(atMs - nowMs, () => waiters.forEach((waiter) => this.#answer(waiter)));
      this.#timeouts.set(atMs, timeout = { atMs, timer, waiters });
    }
    return timeout;
  }

  #report(): void {
    this.#reportTimer = null;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#nextReportsMs) {
      const oldest = Iterator.from(this.#waiters).take(reportsAtOnce).toArray();
      // A watch from the future needs no report, but must not block those behind it.
      const due = oldest.filter(({ from }) => from.index <= this.#reportUpTo || from.index > this.#history.index + 1);
      this.#nextReportsMs = nowMs + (due.length - 1) * thresholds.reportMs;
      for (const waiter of due) this.#answer(waiter);
      if (due.length < reportsAtOnce) this.#reportUpTo = 0;
    }
    this.#isReportScheduled = this.#reportUpTo > 0 && this.#size > 0;
    if (!this.#isReportScheduled) return;
    this.#reportTimer = this.#clock.after(Math.ceil(this.#nextReportsMs - nowMs), () => this.#report());
  }

  #affectAt(waiter: Waiter, index: number): void {
    countWork();
    if (index < waiter.from.index) return;
    // All changes between `waiter.from` and `index` were to other keys. Skip them, because a read from the old position
    // could fail if the history has dropped them.
    waiter.from = { index, offset: 0 };
    this.#affect(waiter);
  }

  #affect(waiter: Waiter): void {
    this.#leave(waiter);
    this.#affected.add(waiter);
    if (this.#isAnswerScheduled) return;
    this.#isAnswerScheduled = true;
    queueMicrotask(() => this.#answerAffected());
  }

  #answerAffected(): void {
    this.#answerTimer = null;
    let cost = 0;
    for (const waiter of this.#affected) {
      if (cost >= thresholds.answersPerTurn) {
        this.#answerTimer = this.#clock.after(0, () => this.#answerAffected());
        return;
      }
      const { watch, from } = waiter;
      const reading = this.#history.read(watch.selection, from, watch.maxBytes);
      cost += 1 + (reading.kind === "changes" ? changeCost * reading.changes.length : 0);
      // If the history was cleared, there may be no change for this watch.
      if (reading.kind === "changes" && reading.changes.length === 0) {
        this.#affected.delete(waiter);
        this.#enter(waiter);
      } else if (this.#remove(waiter)) watch.answer(reading);
    }
    this.#isAnswerScheduled = false;
  }

  /** Answers a waiter with its changes, or with the current position if it has none. */
  #answer(waiter: Waiter): void {
    const { watch, from } = waiter;
    const isAffected = this.#affected.has(waiter);
    if (!this.#remove(waiter)) return;
    if (isAffected) return watch.answer(this.#history.read(watch.selection, from, watch.maxBytes));
    const index = Math.max(from.index, this.#history.index + 1);
    watch.answer({ kind: "changes", changes: [], index, offset: 0, isAll: true });
  }

  /** A search visits all waiters, so the next one waits a millisecond for every hundred. */
  #removeAbandoned(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextSweepMs) return;
    this.#nextSweepMs = nowMs + Math.floor(this.#size / 100);
    countWork(this.#size);
    for (const waiter of this.#waiters) {
      if (!waiter.watch.isWanted()) this.#remove(waiter);
    }
  }

  #enter(waiter: Waiter): void {
    const { isPrefix, key: text } = waiter.watch.selection;
    const group = waiter.group = this.#groups.getOrAdd(text, () => ({ text, ofKey: new Set(), ofPrefix: new Set() }));
    (isPrefix ? group.ofPrefix : group.ofKey).add(waiter);
  }

  #leave(waiter: Waiter): void {
    const { group } = waiter;
    if (group === null) return;
    waiter.group = null;
    (waiter.watch.selection.isPrefix ? group.ofPrefix : group.ofKey).delete(waiter);
    if (group.ofKey.size + group.ofPrefix.size === 0) this.#groups.delete(group.text);
  }

  /** Returns false if the waiter was removed before. */
  #remove(waiter: Waiter): boolean {
    if (waiter.group === null && !this.#affected.delete(waiter)) return false;
    countWork();
    this.#leave(waiter);
    const { timeout } = waiter;
    timeout.waiters.delete(waiter);
    if (timeout.waiters.size === 0) {
      timeout.timer.cancel();
      this.#timeouts.delete(timeout.atMs);
    }
    this.#waiters.remove(waiter);
    if (--this.#size > 0) return true;
    this.#history.listener = null;
    this.#answerTimer?.cancel();
    this.#reportTimer?.cancel();
    this.#answerTimer = this.#reportTimer = null;
    this.#isAnswerScheduled = this.#isReportScheduled = false;
    return true;
  }
}
