/**
 * Batches calls across I/O events.
 *
 * Microtasks run after each I/O event, so the calls of concurrent HTTP requests would each be sent alone. A client whose
 * connection already carries a request therefore sends after the other ready events. The clients of a group's shards
 * send together, so that their requests share one write to the socket, and one fsync.
 *
 * @module
 */
import type { Clock } from "../../../../common/ports/clock.ts";

/** The sends of one channel that wait for the ready I/O events. */
export class DeferredSends {
  readonly #clock: Clock;
  #sends = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `send` once after the ready events, however often it is added until then. */
  add(send: () => void): void {
    if (this.#clock.afterEvents === undefined) return send();
    if (this.#sends.size === 0) this.#clock.afterEvents(() => this.#flush());
    this.#sends.add(send);
  }

  /** Calls `send` now if it is waiting. */
  expedite(send: () => void): void {
    if (this.#sends.delete(send)) send();
  }

  #flush(): void {
    const sends = this.#sends;
    this.#sends = new Set();
    for (const send of sends) send();
  }
}
