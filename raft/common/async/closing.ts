/**
 * Lets several callers close one resource, as a signal listener and `await using` do.
 *
 * @module
 */

/** Runs a close once, and makes every further caller wait for it. */
export class Closing {
  #last: Promise<void> | null = null;

  /** The first call starts `close` synchronously. If it fails, only its caller gets the error, and the next one retries. */
  run(close: () => Promise<void>): Promise<void> {
    if (this.#last !== null) {
      this.#last = this.#last.catch(close);
      return this.#last;
    }
    // Set before `close` starts, because it may abort a signal whose listener closes again.
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#last = promise;
    close().then(resolve, reject);
    return promise;
  }
}
