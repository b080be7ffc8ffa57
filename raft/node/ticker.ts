/**
 * Derives regular ticks from imprecise timers.
 *
 * There is no timer per tick. Instead, whenever the node has work to do, it first runs the ticks that have become due.
 * A timer wakes the node only for a tick that can have an effect, such as sending a heartbeat, because wake-ups
 * dominate the CPU cost of an idle node.
 *
 * A process may be paused for a minute (SIGSTOP, a suspended machine, a long garbage collection). It must not replay
 * that minute of ticks in a burst, or it would campaign before reading the heartbeats queued in its sockets. So when
 * the timer is more than a tick late, the ticks for the excess time are skipped. At worst, this delays an election.
 *
 * @module
 */
import type { Clock, Timer } from "../common/ports/clock.ts";

/** Counts ticks, and wakes the node for the next tick that can have an effect. */
export class Ticker {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #onTick: () => void;
  readonly #onWake: () => void;
  #timer: Timer | null = null;
  /** When the next tick is due, in monotonic milliseconds; Infinity while the ticker is stopped. */
  #dueMs = Infinity;
  /** When the timer is due, or was last due; -Infinity before it is first set. */
  #wakeMs = -Infinity;

  /** Creates a stopped ticker. After `onWake` the node must call {@link catchUp} and {@link wakeIn}. */
  constructor(clock: Clock, tickMs: number, onTick: () => void, onWake: () => void) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#onTick = onTick;
    this.#onWake = onWake;
  }

  /** Starts the ticker. The first tick is due one tick interval from now. */
  start(): void {
    this.#dueMs = this.#clock.monotonicMs() + this.#tickMs;
    this.wakeIn(1);
  }

  /** Stops counting ticks. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#dueMs = Infinity;
  }

  /**
   * Whether the timer is late by more than half a tick. If so, the event loop has not had a chance to run its timers,
   * so the caller should yield to the event loop instead of queueing another microtask.
   */
  isOverdue(): boolean {
    return this.#timer !== null && this.#clock.monotonicMs() > this.#wakeMs + this.#tickMs / 2;
  }

  /**
   * Runs the ticks that are due. If the timer is late, runs the ticks up to the timer's scheduled time, plus at most
   * one more. The remaining ticks are skipped.
   */
  catchUp(): void {
    // A timer may fire slightly early. Count its tick anyway.
    const nowMs = Math.max(this.#clock.monotonicMs(), this.#timer === null ? this.#wakeMs : -Infinity);
    while (this.#dueMs <= Math.min(nowMs, this.#wakeMs + this.#tickMs)) {
      this.#dueMs += this.#tickMs;
      this.#onTick();
    }
    if (this.#dueMs <= nowMs) this.#dueMs = nowMs + this.#tickMs;
  }

  /** Wakes the node after at most `ticks` ticks. `ticks` must be at least 1. */
  wakeIn(ticks: number): void {
    const wakeMs = this.#dueMs + (ticks - 1) * this.#tickMs;
    if (this.#dueMs === Infinity || (this.#timer !== null && this.#wakeMs <= wakeMs)) return;
    this.#timer?.cancel();
    this.#wakeMs = wakeMs;
    this.#timer = this.#clock.after(Math.max(0, wakeMs - this.#clock.monotonicMs()), () => {
      this.#timer = null;
      this.#onWake();
    });
  }
}
