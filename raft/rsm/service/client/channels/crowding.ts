/**
 * Estimates from a client's own latencies whether it is one of a crowd. Requests queue at a server with many busy
 * clients, so they take longer than the fastest one did. A long route or a slow disk delays all requests alike.
 *
 * An uneven disk, or the client's own requests, look like a crowd too. The server's number of clients rules that out,
 * once a refresh of the members has reported it.
 *
 * @module
 */

/** The questions of fewer clients cause no stall: each costs about 3 ms. */
const minClients = 32;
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
  /** The number of clients that the server last reported. */
  clients = Infinity;
  readonly #factor: number;
  /** The server that `#fastestMs` was measured with. The next one may be farther away. */
  #address = "";
  #fastestMs = Infinity;
  #queueingMs = 0;

  /** `jitter`, from 0 to 1, is the client's place in the range. */
  constructor(jitter: number) {
    this.#factor = minFactor + jitter * (maxFactor - minFactor);
  }

  /** From 0 to 800 milliseconds. */
  get delayMs(): number {
    return this.clients < minClients || this.#queueingMs < noiseMs ? 0 : this.#factor * this.#queueingMs;
  }

  /** Records an answer from `address` that took `tookMs`. */
  answered(address: string, tookMs: number): void {
    this.#fastestMs = address === this.#address ? Math.min(this.#fastestMs, tookMs) : tookMs;
    this.#address = address;
    const queuedMs = Math.min(tookMs - this.#fastestMs, maxQueueingMs);
    this.#queueingMs += latestWeight * (queuedMs - this.#queueingMs);
  }
}
