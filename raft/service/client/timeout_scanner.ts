/**
 * Schedules the scans in which a client finds the calls that have timed out.
 *
 * @module
 */
import { type Clock, SharedTimer, type Timer } from "../../ports/clock.ts";

/** The time between regular sweeps, in milliseconds. */
export const timeoutScanMs = 100;

/**
 * When a client looks at its calls. All clients of a process share the timer for regular sweeps; a client has one of its own only
 * for what is due between two of them. Times are in monotonic milliseconds.
 */
export class TimeoutScanner {
  readonly #clock: Clock;
  readonly #sweep: () => void;
  #regular: Timer | null = null;
  #single: Timer | null = null;
  /** When #single fires; Infinity without one. */
  #singleMs = Infinity;
  #isClosed = false;

  /** Does not call `sweep` until it is asked to. */
  constructor(clock: Clock, sweep: () => void) {
    this.#clock = clock;
    this.#sweep = sweep;
  }

  /** Sweeps regularly from `nowMs` on, and at `dueMs` if the next regular sweep may be too late for that. */
  repeat(nowMs: number, dueMs: number): void {
    if (this.#isClosed) return;
    this.#regular ??= SharedTimer.of(this.#clock, timeoutScanMs, "ref").add(this.#sweep);
    if (dueMs < nowMs + timeoutScanMs) this.at(dueMs);
  }

  /** Makes sure of a sweep at `dueMs` or earlier. */
  at(dueMs: number): void {
    if (this.#singleMs <= dueMs || this.#isClosed) return;
    this.#single?.cancel();
    this.#singleMs = dueMs;
    this.#single = this.#clock.after(Math.max(0, dueMs - this.#clock.monotonicMs()), () => {
      this.#single = null;
      this.#singleMs = Infinity;
      this.#sweep();
    });
  }

  /** Sweeps next at `dueMs`. */
  restUntil(dueMs: number): void {
    this.stop();
    this.at(dueMs);
  }

  /** Cancels all sweeps. */
  stop(): void {
    this.#regular?.cancel();
    this.#single?.cancel();
    this.#regular = this.#single = null;
    this.#singleMs = Infinity;
  }

  /** Cancels all sweeps for good. */
  close(): void {
    this.stop();
    this.#isClosed = true;
  }
}
