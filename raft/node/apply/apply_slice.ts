/**
 * Shares the event loop between a state machine that waits and everything else.
 *
 * A promise that settles in a microtask gives timers and sockets no chance to run, so a backlog of such commands would
 * delay heartbeats. A *slice* therefore spans all waits until the event loop has run once. The machine pauses only if
 * its slice is over before that.
 *
 * @module
 */
import { type Clock, yieldToEvents } from "../../common/ports/clock.ts";

/** Time, in milliseconds, for which the state machine may run before the node yields to the event loop. */
export const applySliceMs = 5;

/** The current time slice of one state machine. */
export class ApplySlice {
  readonly #clock: Clock;
  readonly #onRenewed: () => void;
  /** When the slice ends, in monotonic milliseconds; null if none has begun since the event loop last ran. */
  #endMs: number | null = null;

  /** `onRenewed` is called when the machine may continue after a slice that was over. */
  constructor(clock: Clock, onRenewed: () => void) {
    this.#clock = clock;
    this.#onRenewed = onRenewed;
  }

  /** Whether the machine must pause. */
  get isOver(): boolean {
    return this.#endMs !== null && this.#clock.monotonicMs() >= this.#endMs;
  }

  /** Begins a slice, unless one has begun. */
  begin(): void {
    if (this.#endMs !== null) return;
    this.#endMs = this.#clock.monotonicMs() + applySliceMs;
    yieldToEvents(this.#clock, () => this.#renew());
  }

  /** Pauses the machine until the event loop has run. */
  end(): void {
    this.begin();
    this.#endMs = -Infinity;
  }

  #renew(): void {
    const wasOver = this.isOver;
    this.#endMs = null;
    if (wasOver) this.#onRenewed();
  }
}
