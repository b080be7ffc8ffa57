/**
 * Holds requests for a short time, while a group is about to open. A refused sender would back off, and return well
 * after the group has opened.
 *
 * @module
 */
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";
import { failWith, type Respond } from "../../../raft/wire/rpc_server.ts";

/** How long requests are held, in milliseconds. A group may stay closed, and must then say so. */
const maxHoldMs = 500;

/**
 * The requests that wait for a group to open, in order of arrival. Admission control bounds them, except for stale
 * reads, which only the limits of each connection bound.
 */
export class HeldRequests {
  readonly #clock: Clock;
  readonly #closedPeriod: () => number | null;
  readonly #held: { readonly handle: () => void; readonly respond: Respond }[] = [];
  /** Set while requests are held. */
  #timer: Timer | null = null;
  /** The last period in which requests were held. */
  #lastPeriod = 0;

  /**
   * `closedPeriod` returns a positive number, such as a term, while requests should wait, and otherwise null. Requests
   * are held at most once for each number.
   */
  constructor(clock: Clock, closedPeriod: () => number | null) {
    this.#clock = clock;
    this.#closedPeriod = closedPeriod;
  }

  /** Runs a request now, or when the wait is over. All are released when the first has waited for {@link maxHoldMs}. */
  run(handle: () => void, respond: Respond): void {
    if (this.#timer === null) {
      const period = this.#closedPeriod();
      if (period === null || period === this.#lastPeriod) return handle();
      this.#lastPeriod = period;
      this.#timer = this.#clock.after(maxHoldMs, () => this.release());
    }
    this.#held.push({ handle, respond });
  }

  /** Call this when the group's state or leader has changed. The caller may be applying an entry. */
  wake(): void {
    if (this.#timer !== null && this.#closedPeriod() !== this.#lastPeriod) queueMicrotask(() => this.release());
  }

  /** Runs all held requests. */
  release(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { handle, respond } of this.#held.splice(0)) {
      try {
        handle();
      } catch (error) {
        respond(failWith(error));
      }
    }
  }
}
