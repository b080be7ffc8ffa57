/**
 * Clocks on virtual time, which can drift, be offset, and jump.
 *
 * @module
 */
import type { Clock, Timer } from "../common/ports/clock.ts";
import type { Incarnation } from "./incarnation.ts";
import type { Scheduler } from "./scheduler.ts";
import { checks } from "./checks.ts";

/** The wall time at virtual time 0: 2026-01-01T00:00:00Z, in milliseconds since the Unix epoch. */
export const simulationEpochMs = 1_767_225_600_000;

/**
 * Tolerance for comparing local times, in milliseconds. It is needed because converting between clock rates causes
 * rounding errors.
 */
const roundingMs = 1e-6;

/** The hardware clock of one machine. It outlives processes. */
export class SimulatedTime {
  readonly #scheduler: Scheduler;
  #rate = 1;
  #anchorVirtualMs: number;
  #anchorLocalMs: number;
  #wallOffsetMs: number;

  /**
   * `rate` is the number of local milliseconds per virtual millisecond, and must be greater than 0. `wallOffsetMs` is
   * how far the wall clock is ahead of the correct time.
   */
  constructor(scheduler: Scheduler, options: { readonly rate?: number; readonly wallOffsetMs?: number } = {}) {
    checks.time.assert("new SimulatedTime()", options);
    this.#scheduler = scheduler;
    this.#anchorVirtualMs = scheduler.nowMs;
    this.#anchorLocalMs = scheduler.nowMs;
    this.#wallOffsetMs = options.wallOffsetMs ?? 0;
    this.setRate(options.rate ?? 1);
  }

  /** Local milliseconds per virtual millisecond. */
  get rate(): number {
    return this.#rate;
  }

  /** Monotonic local time in milliseconds, `aheadMs` of virtual time from now. */
  monotonicMs(aheadMs = 0): number {
    return this.#anchorLocalMs + (this.#scheduler.nowMs + aheadMs - this.#anchorVirtualMs) * this.#rate;
  }

  /** Local wall-clock time in whole milliseconds since the Unix epoch, `aheadMs` of virtual time from now. */
  wallMs(aheadMs = 0): number {
    return Math.floor(simulationEpochMs + this.#wallOffsetMs + this.monotonicMs(aheadMs));
  }

  /**
   * Changes the clock's rate to simulate drift. If the clock slows down, pending timers fire correspondingly later. If
   * it speeds up, they do not fire earlier.
   */
  setRate(rate: number): void {
    if (!(rate > 0 && rate < Infinity)) {
      throw new RangeError(`Cannot set the clock's rate: ${rate} is not a finite number above 0`);
    }
    this.#anchorLocalMs = this.monotonicMs();
    this.#anchorVirtualMs = this.#scheduler.nowMs;
    this.#rate = rate;
  }

  /** Steps the wall clock, backwards if `byMs` is negative. Monotonic time does not change. */
  jumpWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }
}

/** The clock of a machine, as seen by one process. */
export class SimulatedClock implements Clock {
  readonly #scheduler: Scheduler;
  readonly #time: SimulatedTime;
  readonly #incarnation: Incarnation;

  /** Timers stop firing when `incarnation` is killed. */
  constructor(scheduler: Scheduler, time: SimulatedTime, incarnation: Incarnation) {
    this.#scheduler = scheduler;
    this.#time = time;
    this.#incarnation = incarnation;
  }

  /** @internal */
  get isRunning(): boolean {
    return this.#scheduler.isRunning && this.#incarnation.state === "running";
  }

  /** Returns the monotonic time of the machine, in milliseconds. */
  monotonicMs(): number {
    return this.#time.monotonicMs(this.#incarnation.aheadMs);
  }

  /** Returns the wall-clock time of the machine, in whole milliseconds since the Unix epoch. */
  wallMs(): number {
    return this.#time.wallMs(this.#incarnation.aheadMs);
  }

  /** Calls `callback` once after `delayMs` of the machine's local time, unless the process has died by then. */
  after(delayMs: number, callback: () => void): Timer {
    const fromNowMs = this.#incarnation.aheadMs * this.#time.rate + Math.max(0, delayMs);
    return new ClockTimer(this.#scheduler, this.#time, this.#incarnation, fromNowMs, callback);
  }

  /** @internal */
  afterEvents(callback: () => void): void {
    this.after(0, callback);
  }
}

/** A timer on local time. */
class ClockTimer implements Timer {
  readonly #scheduler: Scheduler;
  readonly #time: SimulatedTime;
  readonly #incarnation: Incarnation;
  readonly #dueMs: number;
  #callback: (() => void) | null;
  #event: Timer | null = null;

  constructor(
    scheduler: Scheduler,
    time: SimulatedTime,
    incarnation: Incarnation,
    delayMs: number,
    callback: () => void,
  ) {
    this.#scheduler = scheduler;
    this.#time = time;
    this.#incarnation = incarnation;
    this.#dueMs = time.monotonicMs() + delayMs;
    this.#callback = callback;
    if (incarnation.isAlive) this.#arm(delayMs);
  }

  cancel(): void {
    this.#callback = null;
    this.#event?.cancel();
    this.#event = null;
  }

  #arm(localDelayMs: number): void {
    const { nowMs } = this.#scheduler;
    const delayMs = localDelayMs / this.#time.rate;
    // If such a delay took no time, code that waits for the rest of a deadline would loop forever.
    const isLostInRounding = delayMs > 0 && nowMs + delayMs === nowMs;
    this.#event = this.#scheduler.after(isLostInRounding ? roundingMs : delayMs, this.#wake);
  }

  readonly #wake = (): void => {
    // The clock may have slowed down since the timer was armed, and a timer must not fire early.
    const missingMs = this.#dueMs - this.#time.monotonicMs();
    if (missingMs > roundingMs) this.#arm(missingMs);
    else this.#incarnation.deliver(this.#fire);
  };

  readonly #fire = (): void => {
    const callback = this.#callback;
    this.#callback = null;
    this.#event = null;
    callback?.();
  };
}
