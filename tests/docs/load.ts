/**
 * The load under which the guides' deploys run.
 *
 * @module
 */

/** Eight callers, each of which repeats a call until it is stopped. */
export class Load implements AsyncDisposable {
  acknowledged = 0;
  readonly failures: string[] = [];
  readonly #callers: Promise<unknown>;
  #isStopped = false;

  constructor(call: () => Promise<unknown>) {
    this.#callers = Promise.all(Array.from({ length: 8 }, async () => {
      while (!this.#isStopped) {
        await call().then(() => this.acknowledged++, (error) => this.failures.push(String(error)));
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopped = true;
    await this.#callers;
  }
}
