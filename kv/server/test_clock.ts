/**
 * The clock of an in-memory server, which a test can advance.
 *
 * @module
 */
import type { Clock, Timer } from "../../raft/common/ports/clock.ts";

/** Runs like another clock, but can jump forward. */
export class TestClock implements Clock {
  readonly #clock: Clock;
  /** For each pending timer, a function that restarts it with the time that it has left. */
  readonly #restarts = new Set<() => void>();
  #aheadMs = 0;
  #minWallMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Moves both the monotonic and the wall-clock time forward. The timers that become due fire soon afterwards. The
   * wall-clock time starts from `clusterTimeMs` if that is ahead, as it is after a test has removed its fake timers.
   */
  advance(byMs: number, clusterTimeMs = 0): void {
    this.#minWallMs = Math.max(this.#minWallMs, clusterTimeMs) + byMs;
    this.#aheadMs += byMs;
    for (const restart of this.#restarts) restart();
  }

  get isRunning(): boolean {
    return this.#clock.isRunning ?? false;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs() + this.#aheadMs;
  }

  wallMs(): number {
    return Math.max(this.#clock.wallMs() + this.#aheadMs, this.#minWallMs);
  }

  after(delayMs: number, callback: () => void): Timer {
    const dueMs = this.monotonicMs() + delayMs;
    const fire = (): void => {
      this.#restarts.delete(restart);
      callback();
    };
    let timer = this.#clock.after(delayMs, fire);
    let keepsAlive = true;
    const restart = (): void => {
      timer.cancel();
      timer = this.#clock.after(Math.max(0, dueMs - this.monotonicMs()), fire);
      if (!keepsAlive) timer.unref?.();
    };
    this.#restarts.add(restart);
    return {
      cancel: () => {
        this.#restarts.delete(restart);
        timer.cancel();
      },
      unref() {
        keepsAlive = false;
        timer.unref?.();
      },
    };
  }
}
