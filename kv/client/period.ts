/**
 * A period that ends once, and notifies its listeners then.
 *
 * @module
 */

/**
 * It is no `AbortSignal`, because Deno compares each new listener of a signal with all others.
 *
 * @internal
 */
export class Period {
  readonly #listeners = new Set<() => void>();
  #hasEnded = false;

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  /** Calls `listener` at the end, or at once if that has passed. Returns a function that removes the listener. */
  onEnd(listener: () => void): () => void {
    if (this.#hasEnded) listener();
    else this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** It is idempotent. */
  end(): void {
    this.#hasEnded = true;
    for (const listener of this.#listeners) {
      this.#listeners.delete(listener);
      listener();
    }
  }
}
