/**
 * Schedules the scans in which a client finds the calls that have timed out.
 *
 * @module
 */
import { type Clock, SharedTimer, type Timer } from "../../../../common/ports/clock.ts";
import type { Call } from "./calls.ts";

/** The interval between periodic scans, in milliseconds. */
export const timeoutScanMs = 100;

/**
 * Decides when a client checks its calls. All clients of a process share the timer for periodic scans; a client sets
 * its own timer only for a deadline that falls between two scans. Times are in monotonic milliseconds.
 */
export class TimeoutScanner {
  readonly #clock: Clock;
  readonly #scan: () => void;
  #periodic: Timer | null = null;
  #single: Timer | null = null;
  /** The time at which #single fires, or Infinity if that timer is not set. */
  #singleMs = Infinity;
  #isClosed = false;

  /** No scan is scheduled initially. */
  constructor(clock: Clock, scan: () => void) {
    this.#clock = clock;
    this.#scan = scan;
  }

  /** Starts periodic scans, and adds a scan at `dueMs` if the next periodic scan may be too late. */
  repeat(nowMs: number, dueMs: number): void {
    if (this.#isClosed) return;
    this.#periodic ??= SharedTimer.of(this.#clock, timeoutScanMs, "ref").add(this.#scan);
    if (dueMs < nowMs + timeoutScanMs) this.at(dueMs);
  }

  /** Ensures a scan at `dueMs` or earlier. */
  at(dueMs: number): void {
    if (this.#singleMs <= dueMs || this.#isClosed) return;
    this.#single?.cancel();
    this.#singleMs = dueMs;
    this.#single = this.#clock.after(Math.max(0, dueMs - this.#clock.monotonicMs()), () => {
      this.#single = null;
      this.#singleMs = Infinity;
      this.#scan();
    });
  }

  /** Stops periodic scans, and schedules a single scan at `dueMs`. */
  pauseUntil(dueMs: number): void {
    this.stop();
    this.at(dueMs);
  }

  /** Cancels all scans. */
  stop(): void {
    this.#periodic?.cancel();
    this.#single?.cancel();
    this.#periodic = null;
    this.#single = null;
    this.#singleMs = Infinity;
  }

  /** Cancels all scans permanently. */
  close(): void {
    this.stop();
    this.#isClosed = true;
  }
}

/**
 * Returns when `calls` need the next scan, and when the oldest call whose reply is due has started. A long-poll query is
 * not due until its wait time has passed. Either time is Infinity if there is no such call.
 */
export function scanTimesOf(calls: readonly Call[], nowMs: number): { nextMs: number; oldestMs: number } {
  let nextMs = Infinity;
  let oldestMs = Infinity;
  for (const { batch, deadlineMs, startedMs } of calls) {
    const dueMs = batch.isInFlight ? Math.max(nowMs, batch.dueMs) : nowMs;
    nextMs = Math.min(nextMs, deadlineMs, dueMs + timeoutScanMs);
    if (dueMs === nowMs) oldestMs = Math.min(oldestMs, startedMs);
  }
  return { nextMs, oldestMs };
}
