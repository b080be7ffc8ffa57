/**
 * A clock that the test advances manually.
 *
 * @module
 */
import { setImmediate } from "node:timers";
import type { Clock, Timer } from "../../raft/common/ports/clock.ts";

/** An upper bound on the number of event loop turns that a call and its reply take over an in-memory network. */
const settlingTurns = 20;

/** Runs all work that does not wait for a timer: microtasks, and calls over an in-memory network. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < settlingTurns; turn++) await new Promise<void>((resolve) => void setImmediate(resolve));
}

interface ManualTimer extends Timer {
  readonly dueMs: number;
  readonly callback: () => void;
}

/** A clock whose time passes only in {@link advance}, {@link advanceNow} and {@link stall}. */
export class ManualClock implements Clock {
  /** An offset in milliseconds that is added to the wall time. */
  wallOffsetMs = 0;
  #nowMs = 1_000;
  readonly #timers = new Set<ManualTimer>();

  /** Number of timers that have neither fired nor been cancelled. */
  get pendingTimers(): number {
    return this.#timers.size;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return 1_700_000_000_000 + Math.floor(this.#nowMs) + this.wallOffsetMs;
  }

  after(delayMs: number, callback: () => void): Timer {
    const timer: ManualTimer = {
      dueMs: this.#nowMs + Math.max(0, delayMs),
      callback,
      cancel: () => void this.#timers.delete(timer),
    };
    this.#timers.add(timer);
    return timer;
  }

  /** Advances time without firing timers, as if the event loop were blocked. */
  stall(forMs: number): void {
    this.#nowMs += forMs;
  }

  /** Advances time and fires timers in order. Calls {@link settle} first, and again after each timer. */
  async advance(byMs: number): Promise<void> {
    const endMs = this.#nowMs + byMs;
    await settle();
    while (this.#fireNext(endMs)) await settle();
    this.#nowMs = endMs;
  }

  /** Advances time and fires timers in order, synchronously. */
  advanceNow(byMs: number): void {
    const endMs = this.#nowMs + byMs;
    while (this.#fireNext(endMs));
    this.#nowMs = endMs;
  }

  /** Advances time in steps of 1 ms until `condition` holds. Throws once `withinMs` has passed on this clock. */
  async until(what: string, condition: () => boolean, withinMs = 10_000): Promise<void> {
    const endMs = this.#nowMs + withinMs;
    await settle();
    while (!condition()) {
      if (this.#nowMs >= endMs) throw new Error(`Timed out after ${withinMs} ms waiting for: ${what}`);
      await this.advance(1);
    }
  }

  /** Fires the next timer that is due by `endMs`. Returns false if there is none. */
  #fireNext(endMs: number): boolean {
    let next: ManualTimer | null = null;
    for (const timer of this.#timers) {
      if (timer.dueMs <= endMs && (next === null || timer.dueMs < next.dueMs)) next = timer;
    }
    if (next === null) return false;
    this.#timers.delete(next);
    this.#nowMs = Math.max(this.#nowMs, next.dueMs);
    next.callback();
    return true;
  }
}
