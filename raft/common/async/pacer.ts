/**
 * Spreads queued work over turns of the event loop, so that it does not delay heartbeats.
 *
 * Once work has used up a budget, the rest waits for a timer. `setImmediate` would not do: while such callbacks follow
 * each other, Deno 2.9 polls its sockets only about every sixty turns.
 *
 * @module
 */
import type { Clock, Timer } from "../ports/clock.ts";
import { offAbort, onAbort } from "../runtime/abort_listeners.ts";

/** Does a little work, and charges for it. Returns whether it has more. */
type Step = () => boolean;

/**
 * One budget, and the steps that take turns to use it. The owner chooses the unit of cost. A partly used budget carries
 * over to later turns, unless the owner resets it.
 */
export class Pacer {
  readonly #clock: Clock;
  readonly #budget: () => number;
  /** The first step runs next. The set is empty unless the budget is used up. */
  readonly #waiting = new Set<Step>();
  #used = 0;
  #pause: Timer | null = null;

  /** `budget` is a function, because the simulator changes thresholds during a run. */
  constructor(clock: Clock, budget: () => number) {
    this.#clock = clock;
    this.#budget = budget;
  }

  /** Whether new work must wait. */
  get isUsedUp(): boolean {
    return this.#pause !== null;
  }

  /** Whether no step waits. */
  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** Counts work that was done. */
  charge(cost: number): void {
    this.#used += cost;
    if (this.#used >= this.#budget()) this.#pause ??= this.#clock.after(0, () => this.#resume());
  }

  /** Repeats a step until it has no more work: now as far as the budget allows, and then in later turns. */
  run(step: Step): void {
    while (!this.isUsedUp) {
      const hasMore = step();
      if (!hasMore) return;
    }
    this.#waiting.add(step);
  }

  /** Resolves when work of this cost may begin, or earlier if `signal` is aborted. */
  turn(cost: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const step = (): boolean => {
        this.#waiting.delete(step);
        offAbort(signal, step);
        if (!signal?.aborted) this.charge(cost);
        resolve();
        return false;
      };
      if (signal?.aborted) return resolve();
      onAbort(signal, step);
      this.run(step);
    });
  }

  /** Drops the waiting steps, stops the timer, and renews the budget. */
  reset(): void {
    this.#pause?.cancel();
    this.#pause = null;
    this.#used = 0;
    this.#waiting.clear();
  }

  #resume(): void {
    this.#pause = null;
    this.#used = 0;
    // A step that is added again goes to the end of the set, where this loop reaches it again.
    for (const step of this.#waiting) {
      if (this.isUsedUp) break;
      this.#waiting.delete(step);
      if (step()) this.#waiting.add(step);
    }
  }
}
