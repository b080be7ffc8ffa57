/**
 * Virtual time: runs events in chronological order, and skips the time between them.
 *
 * All microtasks run before the next event, so a chain of promises takes no virtual time. Each event runs in its own
 * `setImmediate` callback, because the runtime drains the microtask queue between two such callbacks. The callbacks are
 * queued in batches for speed. With batches of 64, an event costs 0.2 µs. Without batches, each event would take a full
 * turn of the real event loop and cost 0.7 µs.
 *
 * The scheduler never reads a real clock. A run therefore depends only on the scheduled events, which in turn depend
 * only on the seed.
 *
 * @module
 */
import { setImmediate } from "node:timers";
import type { Timer } from "../common/ports/clock.ts";
import type { Trace } from "./trace.ts";

/** Why {@link Scheduler.run} returned. */
export type RunOutcome =
  /** `shouldStop` returned true. */
  | "stopped"
  /** The virtual time limit was reached first. */
  | "timeLimit"
  /** No event is left. */
  | "idle";

/**
 * Thrown when the simulation cannot continue: `run` was called during another run, an event's time is NaN, or events
 * keep scheduling each other without virtual time advancing.
 */
export class SchedulerError extends Error {
  /** The class name, for logs. */
  override readonly name = "SchedulerError";
}

/** Maximum number of events at one instant of virtual time. Exceeding it is treated as an endless loop. */
const maxEventsPerInstant = 1_000_000;

/** Number of immediates queued together. */
const batchSize = 64;

interface ActiveRun {
  readonly shouldStop: () => boolean;
  readonly untilMs: number;
  readonly resolve: (outcome: RunOutcome) => void;
  readonly reject: (error: unknown) => void;
}

/** Runs events in virtual time. */
export class Scheduler {
  readonly #queue = new EventQueue();
  readonly #trace: Trace | null;
  #nowMs = 0;
  #eventsRun = 0;
  #eventsAtThisInstant = 0;
  #activeRun: ActiveRun | null = null;
  /** Number of queued immediates that have not run yet. It is at most `batchSize`. */
  #queuedImmediates = 0;
  #failure: { readonly error: unknown } | null = null;
  readonly #afterTurn: (() => void)[] = [];

  /** Creates a scheduler. The scheduler adds the time of every event to the hash of `trace`. */
  constructor(trace: Trace | null = null) {
    this.#trace = trace;
  }

  /** Virtual time since the start, in fractional milliseconds. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Number of events that have run so far. It also identifies the current turn of the simulated event loop. */
  get eventsRun(): number {
    return this.#eventsRun;
  }

  /**
   * Whether a {@link run} is in progress.
   *
   * @internal
   */
  get isRunning(): boolean {
    return this.#activeRun !== null;
  }

  /** Number of scheduled events. */
  get pendingEvents(): number {
    return this.#queue.size;
  }

  /** Schedules `callback` to run after `delayMs` of virtual time; a negative delay counts as 0. */
  after(delayMs: number, callback: () => void): Timer {
    return this.at(this.#nowMs + delayMs, callback);
  }

  /** Schedules `callback` at a virtual time; a past time counts as now. */
  at(timeMs: number, callback: () => void): Timer {
    if (Number.isNaN(timeMs)) throw new SchedulerError("Cannot schedule an event: its time is NaN");
    return this.#queue.push(timeMs < this.#nowMs ? this.#nowMs : timeMs, callback);
  }

  /** Calls `callback` once the current event and its microtasks have run, before time advances. */
  afterTurn(callback: () => void): void {
    this.#afterTurn.push(callback);
  }

  /** Fails the current or next run, which then rejects with `error`. Only the first failure counts. */
  fail(error: unknown): void {
    this.#failure ??= { error };
  }

  /**
   * Runs events until `shouldStop` returns true, the next event is later than `untilMs`, or no events remain. Calls
   * `shouldStop` before each event, after all microtasks have run. Rejects if an event throws.
   */
  run(shouldStop: () => boolean, untilMs: number): Promise<RunOutcome> {
    if (this.#activeRun !== null) {
      throw new SchedulerError("Cannot run the simulation: it is already running; await the other run first");
    }
    return new Promise((resolve, reject) => {
      this.#activeRun = { shouldStop, untilMs, resolve, reject };
      if (this.#queuedImmediates === 0) this.#queueBatch();
    });
  }

  #queueBatch(): void {
    this.#queuedImmediates = batchSize;
    for (let count = 0; count < batchSize; count++) setImmediate(this.#turn);
  }

  readonly #turn = (): void => {
    this.#queuedImmediates--;
    const run = this.#activeRun;
    if (run === null) return;
    let outcome: RunOutcome | null;
    try {
      outcome = this.#step(run);
    } catch (error) {
      this.#activeRun = null;
      run.reject(error);
      return;
    }
    if (outcome !== null) {
      this.#activeRun = null;
      run.resolve(outcome);
    } else if (this.#queuedImmediates === 0) this.#queueBatch();
  };

  #step(run: ActiveRun): RunOutcome | null {
    while (this.#afterTurn.length > 0) this.#afterTurn.shift()?.();
    if (this.#failure !== null) {
      const { error } = this.#failure;
      this.#failure = null;
      throw error;
    }
    if (run.shouldStop()) return "stopped";
    const next = this.#queue.peek();
    if (next === undefined || next.timeMs > run.untilMs) {
      if (Number.isFinite(run.untilMs) && run.untilMs > this.#nowMs) this.#nowMs = run.untilMs;
      return next === undefined ? "idle" : "timeLimit";
    }
    this.#queue.pop();
    this.#countInstant(next.timeMs);
    const callback = next.callback;
    next.callback = null;
    this.#eventsRun++;
    this.#trace?.mixTime(next.timeMs);
    callback?.();
    return null;
  }

  #countInstant(timeMs: number): void {
    if (timeMs > this.#nowMs) {
      this.#nowMs = timeMs;
      this.#eventsAtThisInstant = 0;
    } else if (++this.#eventsAtThisInstant > maxEventsPerInstant) {
      throw new SchedulerError(
        `Cannot continue: more than ${maxEventsPerInstant} events ran at ${timeMs} ms of virtual time, which ` +
          "indicates an endless loop that takes no time",
      );
    }
  }
}

/** A callback scheduled for a virtual time. */
class ScheduledEvent implements Timer {
  /** When the event is due, in virtual milliseconds. */
  readonly timeMs: number;
  /** Orders events with equal times; unique within its queue. */
  readonly sequence: number;
  /** The callback; null once it has run or was cancelled. */
  callback: (() => void) | null;
  readonly #queue: EventQueue;

  /** Used by {@link EventQueue.push}. */
  constructor(queue: EventQueue, timeMs: number, sequence: number, callback: () => void) {
    this.#queue = queue;
    this.timeMs = timeMs;
    this.sequence = sequence;
    this.callback = callback;
  }

  /** Cancels the event. Does nothing if the event has already run. */
  cancel(): void {
    if (this.callback === null) return;
    this.callback = null;
    this.#queue.countCancellation();
  }
}

/** Minimum number of cancelled events before the heap is compacted. */
const minimumCancelledToCompact = 256;

/**
 * A min-heap of events, ordered by time and then by sequence number. A cancelled event stays in the heap until it
 * reaches the top, or until the cancelled events outnumber the live events.
 */
export class EventQueue {
  #heap: ScheduledEvent[] = [];
  #nextSequence = 0;
  /** Number of cancelled events that are still in the heap. */
  #cancelled = 0;

  /** Number of events that are not cancelled. */
  get size(): number {
    return this.#heap.length - this.#cancelled;
  }

  /** Adds an event. */
  push(timeMs: number, callback: () => void): ScheduledEvent {
    const event = new ScheduledEvent(this, timeMs, this.#nextSequence++, callback);
    const heap = this.#heap;
    let slot = heap.length;
    heap.push(event);
    // Sift the event up. It stays below a parent with the same time, because the new event has the largest sequence
    // number.
    while (slot > 0) {
      const parentSlot = (slot - 1) >> 1;
      const parent = heap[parentSlot];
      if (parent === undefined || parent.timeMs <= timeMs) break;
      heap[slot] = parent;
      slot = parentSlot;
    }
    heap[slot] = event;
    return event;
  }

  /** Returns the next event that is not cancelled, or undefined. */
  peek(): ScheduledEvent | undefined {
    let first = this.#heap[0];
    while (first !== undefined && first.callback === null) {
      this.#removeFirst();
      this.#cancelled--;
      first = this.#heap[0];
    }
    return first;
  }

  /** Removes and returns the next event that is not cancelled, or undefined. */
  pop(): ScheduledEvent | undefined {
    const first = this.peek();
    if (first !== undefined) this.#removeFirst();
    return first;
  }

  /** Called by an event that was cancelled. */
  countCancellation(): void {
    this.#cancelled++;
    if (this.#cancelled < minimumCancelledToCompact || this.#cancelled * 2 < this.#heap.length) return;
    this.#heap = this.#heap.filter((event) => event.callback !== null).sort(compareEvents);
    this.#cancelled = 0;
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    const count = heap.length;
    let slot = 0;
    while (true) {
      const leftSlot = 2 * slot + 1;
      const left = heap[leftSlot];
      if (leftSlot >= count || left === undefined) break;
      const right = heap[leftSlot + 1];
      let childSlot = leftSlot;
      let child = left;
      if (right !== undefined && isBefore(right, left)) {
        childSlot = leftSlot + 1;
        child = right;
      }
      if (!isBefore(child, last)) break;
      heap[slot] = child;
      slot = childSlot;
    }
    heap[slot] = last;
  }
}

function isBefore(left: ScheduledEvent, right: ScheduledEvent): boolean {
  return left.timeMs < right.timeMs || (left.timeMs === right.timeMs && left.sequence < right.sequence);
}

function compareEvents(left: ScheduledEvent, right: ScheduledEvent): number {
  return left.timeMs - right.timeMs || left.sequence - right.sequence;
}
