/**
 * Shares a state machine between a backlog of commands and the reads that take its time: those that force a commit, and
 * queries that run alone. They alternate, and commands get at least as much time as the queries took, so neither starves.
 *
 * @module
 */
import type { Clock } from "../../common/ports/clock.ts";
import { applySliceMs } from "./apply_slice.ts";

/** Reads that became due together may keep commands waiting for this many milliseconds, and one more query. */
const maxReadingMs = 50;

/** Decides whether reads or commands go next. */
export class ReadShare {
  readonly #clock: Clock;
  /** When the reads began, in monotonic milliseconds; null if an entry was applied since the last read. */
  #readingSinceMs: number | null = null;
  #commandsUntilMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a read may run although commands wait. `isInterrupted` says that it became due with the previous one. */
  allowsRead(isInterrupted: boolean): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#readingSinceMs === null) return nowMs >= this.#commandsUntilMs;
    return isInterrupted && nowMs - this.#readingSinceMs < maxReadingMs;
  }

  /** Records that a read has started while commands wait. */
  readStarted(): void {
    this.#readingSinceMs ??= this.#clock.monotonicMs();
  }

  /** Records that the machine goes on with an entry or a restore. */
  applyStarted(): void {
    if (this.#readingSinceMs === null) return;
    const nowMs = this.#clock.monotonicMs();
    this.#commandsUntilMs = nowMs + Math.max(applySliceMs, nowMs - this.#readingSinceMs);
    this.#readingSinceMs = null;
  }
}
