/**
 * Holds clients' requests while a new leader opens its group for its term, which takes a few round trips.
 *
 * @module
 */
import { HeldRequests } from "./held_requests.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import type { Respond } from "../../../raft/wire/rpc_server.ts";

/**
 * Holds requests at most once in a term. Admission control bounds them, except for stale reads, which only the limits
 * of each connection bound.
 */
export class OpeningQueue {
  readonly #held: HeldRequests;
  readonly #openingTerm: () => number | null;
  /** The last term in which requests were held. */
  #term = 0;

  /** `openingTerm` returns the term that this node leads and has yet to open, or null. */
  constructor(clock: Clock, openingTerm: () => number | null) {
    this.#held = new HeldRequests(clock);
    this.#openingTerm = openingTerm;
  }

  /** Runs a request now, or when the wait is over. */
  run(handle: () => void, respond: Respond): void {
    if (this.#held.isEmpty) {
      const term = this.#openingTerm();
      if (term === null || term === this.#term) return handle();
      this.#term = term;
    }
    this.#held.add(handle, respond);
  }

  /** Call this when the group's state or leader has changed. */
  wake(): void {
    if (!this.#held.isEmpty && this.#openingTerm() !== this.#term) this.#held.releaseSoon();
  }

  /** Runs all held requests. */
  release(): void {
    this.#held.release();
  }
}
