/**
 * Keeps Deno's client from dropping an HTTP/2 connection while it carries a write.
 *
 * Deno resends a write whose connection breaks, and nothing tells the resend from a second write with the same bytes.
 * Watches share that connection, and can trip two defences of the client against floods. It drops the connection after
 * 1,024 frames for streams that it has cancelled, or about 10,000 small frames that the program has not read.
 *
 * So the server *retires* a connection well before that, with a graceful GOAWAY. The client opens another connection for
 * new calls. The watches stay on the old one, but pause until its calls have ended. Then it may break without harm.
 *
 * @module
 */

/** A connection is retired after this many cancelled streams. The 200 that may be open can be cancelled later. */
const maxCancelledStreams = 250;

/** A connection is retired after this many frames of watches. The server cannot see whether the program reads them. */
const maxWatchFrames = 4_000;

/** Decides when one connection is retired. */
export class Retirement {
  readonly #goAway: () => void;
  readonly #calls = new Set<Promise<unknown>>();
  #cancelledStreams = 0;
  #watchFrames = 0;
  /** Null until the connection is retired. */
  #lastCallsEnded: Promise<unknown> | null = null;

  /** `goAway` makes the connection refuse new streams. */
  constructor(goAway: () => void) {
    this.#goAway = goAway;
  }

  /** Records a call, which is in flight until `reply` settles. */
  callStarted(reply: Promise<unknown>): void {
    const forget = (): void => void this.#calls.delete(reply);
    this.#calls.add(reply);
    reply.then(forget, forget);
  }

  /** Records that the client has cancelled a stream. */
  streamCancelled(): void {
    this.#cancelledStreams++;
    if (this.#cancelledStreams >= maxCancelledStreams) this.#retire();
  }

  /** Resolves once a watch may send its next frame. */
  async beforeWatchFrame(): Promise<void> {
    this.#watchFrames++;
    if (this.#watchFrames >= maxWatchFrames) this.#retire();
    await this.#lastCallsEnded;
  }

  #retire(): void {
    if (this.#lastCallsEnded !== null) return;
    this.#goAway();
    this.#lastCallsEnded = Promise.allSettled(this.#calls);
  }
}
