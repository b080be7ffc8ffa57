/**
 * Estimates from a client's own latencies whether it is one of a crowd. Requests queue at a server with many busy
 * clients, so they take longer than the fastest one did. A long route or a slow disk delays all requests alike.
 *
 * @module
 */

/** An answer counts with at most this many milliseconds of queueing, so that one stall does not look like a crowd. */
const maxQueueingMs = 100;
/** Latencies vary by this many milliseconds without any crowd. */
const noiseMs = 10;
/** The weight of the latest answer in the moving average, as for TCP's round-trip time. */
const latestWeight = 1 / 8;
/** The range of the delay, in queueing times. A request may queue both before and after a stall. */
const minFactor = 3;
const maxFactor = 8;

/** How much longer than a lone client this one waits before it suspects its server. */
export class Crowding {
  readonly #factor: number;
  #fastestMs = Infinity;
  #queueingMs = 0;

  /** `jitter`, from 0 to 1, is the client's place in the range. */
  constructor(jitter: number) {
    this.#factor = minFactor + jitter * (maxFactor - minFactor);
  }

  /** From 0 to 800 milliseconds. */
  get delayMs(): number {
    return this.#queueingMs < noiseMs ? 0 : this.#factor * this.#queueingMs;
  }

  /** Records an answer that took `tookMs`. */
  answered(tookMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    const queuedMs = Math.min(tookMs - this.#fastestMs, maxQueueingMs);
    this.#queueingMs += latestWeight * (queuedMs - this.#queueingMs);
  }
}
