/**
 * The pause between two rounds of a background task.
 *
 * @module
 */
import { type Clock, sleep } from "../../../raft/common/ports/clock.ts";

/** A pause that can be cut short. */
export class Pause {
  readonly #clock: Clock;
  #wake: (() => void) | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves after `pauseMs`, or earlier if {@link wake} is called. */
  async wait(pauseMs: number): Promise<void> {
    const woken = new AbortController();
    this.#wake = () => woken.abort();
    await sleep(this.#clock, pauseMs, woken.signal).catch(() => {});
    this.#wake = null;
  }

  /** Ends the current wait, if any. */
  wake(): void {
    this.#wake?.();
  }
}
