/**
 * Holds requests while a new leader opens its group for its term, which takes a few round trips. Refused clients would
 * back off, and return well after the group has opened.
 *
 * @module
 */
import type { Clock, Timer } from "../../../raft/ports/clock.ts";
import { failWith, type Respond } from "../../../raft/wire/rpc_server.ts";

/** How long a leader holds requests in one term, in milliseconds. A group may stay closed, and must then say so. */
const maxHoldMs = 500;

/**
 * The requests that wait for a group to open, in order of arrival. Admission control bounds them, except for stale
 * reads, which only the limits of each connection bound.
 */
export class OpeningQueue {
  readonly #clock: Clock;
  readonly #openingTerm: () => number | null;
  readonly #held: { readonly handle: () => void; readonly respond: Respond }[] = [];
  /** The last term in which requests were held. */
  #term = 0;
  /** Set while requests are held. */
  #timer: Timer | null = null;

  /** `openingTerm` returns the term that this node leads and has yet to open, or null. */
  constructor(clock: Clock, openingTerm: () => number | null) {
    this.#clock = clock;
    this.#openingTerm = openingTerm;
  }

  /** Runs a request now, or when the wait is over. */
  run(handle: () => void, respond: Respond): void {
    if (this.#timer === null) {
      const term = this.#openingTerm();
      if (term === null || term === this.#term) return handle();
      this.#term = term;
      this.#timer = this.#clock.after(maxHoldMs, () => this.release());
    }
    this.#held.push({ handle, respond });
  }

  /** Call this when the group's state or leader has changed. */
  wake(): void {
    // The caller may be applying an entry.
    if (this.#timer !== null && this.#openingTerm() !== this.#term) queueMicrotask(() => this.release());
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
