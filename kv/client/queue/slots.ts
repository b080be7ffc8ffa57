/**
 * Limits how many handlers a worker runs. The count outlives a lost lock, because a handler may ignore its signal.
 *
 * @module
 */

export class Slots {
  readonly #count: number;
  #taken = 0;
  #change: PromiseWithResolvers<void> | null = null;

  constructor(count: number) {
    this.#count = count;
  }

  get hasFree(): boolean {
    return this.#taken < this.#count;
  }

  take(): void {
    this.#taken++;
  }

  release(): void {
    this.#taken--;
    this.notify();
  }

  /** Resolves at the next {@link release} or {@link notify}. */
  changed(): Promise<void> {
    this.#change ??= Promise.withResolvers();
    return this.#change.promise;
  }

  /** Wakes all waiters. */
  notify(): void {
    this.#change?.resolve();
    this.#change = null;
  }

  /** Resolves when all slots are free. */
  async drained(): Promise<void> {
    while (this.#taken > 0) await this.changed();
  }
}
