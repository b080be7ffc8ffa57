/**
 * Tracks whether a _part_ of a transaction has written: an inner `transact`, or an `insertMany`. Its writes cannot be
 * undone, so a part that fails takes the transaction with it if it has any.
 *
 * While a part runs, every write of the attempt counts as its own. But a branch of its `Promise.all` may write after it
 * has failed. Such a write is recognized by the part's `tx`, or by its async context.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import type { AttemptStatus } from "./scope.ts";

/** Created on first use, because it slows all promises of some runtimes. */
let runningPart: AsyncLocalStorage<Part> | undefined;

export class Part {
  readonly #attempt: AttemptStatus;
  /** The parts that this one is within. */
  readonly #outer: readonly Part[];
  #hasWritten = false;

  /** `given` is the part whose `tx` has started this one. */
  constructor(attempt: AttemptStatus, given: Part | undefined) {
    this.#attempt = attempt;
    this.#outer = Part.#ofCall(attempt, given);
  }

  /** Records a write of the current call, which has the `tx` of `given` or else that of the attempt. */
  static recordWrite(attempt: AttemptStatus, given: Part | undefined): void {
    for (const part of Part.#ofCall(attempt, given)) part.markWritten();
  }

  static #ofCall(attempt: AttemptStatus, given: Part | undefined): Part[] {
    return [given, runningPart?.getStore()].filter((part) => part !== undefined).filter((part) =>
      part.#attempt === attempt
    );
  }

  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  run<Result>(body: () => Result): Result {
    runningPart ??= new AsyncLocalStorage();
    return runningPart.run(this, body);
  }

  /** Records a write of this part, and so of those that it is within. */
  markWritten(): void {
    if (this.#hasWritten) return;
    this.#hasWritten = true;
    for (const part of this.#outer) part.markWritten();
  }
}
