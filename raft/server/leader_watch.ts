/**
 * Waits for a leader.
 *
 * @module
 */
import type { Clock } from "../common/ports/clock.ts";

/** Lets callers wait until a leader is known. */
export class LeaderWatch {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Wakes all waiters. Call it when a leader becomes known, or when the node stops. */
  wake(): void {
    for (const resolve of [...this.#waiting]) resolve();
  }

  /** Resolves when {@link wake} is called, `timeoutMs` has passed or the signal is aborted, whichever happens first. */
  wait(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal?.removeEventListener("abort", end);
        this.#waiting.delete(end);
        resolve();
      };
      const timer = this.#clock.after(timeoutMs, end);
      signal?.addEventListener("abort", end);
      this.#waiting.add(end);
    });
  }
}
