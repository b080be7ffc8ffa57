/**
 * Limits how long a server handles clients' requests without a break.
 *
 * An event loop serves every readable socket before it runs timers. With a thousand busy clients, one such pass could
 * outlast the election timeout. So once requests have used up a time slice, further requests wait, without being
 * decoded, until timers and peers have had their turn.
 *
 * @module
 */
import type { Clock, Timer } from "../common/ports/clock.ts";

/** The length of a slice in milliseconds: less than half of the default heartbeat interval. */
const sliceMs = 20;

/** A connection with waiting requests. */
export interface Sender {
  /** Handles the oldest waiting request. Returns whether more are waiting. */
  handleNext(): boolean;
}

/** Shares the time slices of one server among its connections. */
export class TimeSlices {
  readonly #clock: Clock;
  /** The first sender has the next turn. The set is empty unless the slice is used up. */
  readonly #senders = new Set<Sender>();
  #usedMs = 0;
  #nextSlice: Timer | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether new requests must wait. */
  get isUsedUp(): boolean {
    return this.#nextSlice !== null;
  }

  /** Counts the time since `startedMs`, at which the handling of a request began. */
  charge(startedMs: number): void {
    this.#usedMs += this.#clock.monotonicMs() - startedMs;
    if (this.#usedMs >= sliceMs) this.#nextSlice ??= this.#clock.after(0, () => this.#beginSlice());
  }

  /** Registers a connection that has a waiting request. Call it only while {@link isUsedUp}. */
  wait(sender: Sender): void {
    this.#senders.add(sender);
  }

  /** Stops the timer. Call it when no connection is left. */
  reset(): void {
    this.#nextSlice?.cancel();
    this.#nextSlice = null;
    this.#usedMs = 0;
    this.#senders.clear();
  }

  #beginSlice(): void {
    this.#nextSlice = null;
    this.#usedMs = 0;
    // A sender that is added again goes to the end of the set, where this loop reaches it again.
    for (const sender of this.#senders) {
      if (this.isUsedUp) break;
      this.#senders.delete(sender);
      if (sender.handleNext()) this.#senders.add(sender);
    }
  }
}
