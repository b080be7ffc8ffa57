/**
 * Limits how long reads run without a break, so that many large ones do not delay heartbeats.
 *
 * Invariants:
 * 1. Between two runs of the timers, reads take at most one slice and one more read.
 * 2. Waiting does not weaken a read. Its read index, or the leader's lease, was confirmed after it had arrived, and
 *    every later state is committed too. So it stays valid if the lease ends, the leader changes or a snapshot arrives.
 * 3. A node's reads wait in its usual queue: they wait out a restore, time out, and are refused when it stops.
 * 4. No read overtakes one that waits for a slice.
 * 5. After a full slice, a backlog of commands gets as much time as the reads took, so neither starves.
 * 6. Reads that let timers run by themselves never wait: a slice that is half used is renewed in the background.
 *
 * @module
 */
import type { Clock, Timer } from "../ports/clock.ts";

/** The length of a slice, in milliseconds. */
export const readSliceMs = 10;

/** Commands go first for at most this many milliseconds, even if the process was suspended during a read. */
const maxCommandsFirstMs = 100;

/** The time that reads have taken since timers last ran. */
export class ReadSlice {
  readonly #clock: Clock;
  readonly #lengthMs: () => number;
  #usedMs = 0;
  /** When the running reads began, in monotonic milliseconds. */
  #startedMs: number | null = null;
  #commandsUntilMs = -Infinity;
  #renewal: Timer | null = null;
  readonly #waiting = new Set<() => void>();
  /** Resolves when the last read that {@link runInOrder} has queued is done; null if none waits. */
  #lastQueued: Promise<void> | null = null;
  #isStopped = false;

  /** `lengthMs` is a function, because the simulator changes thresholds during a run. */
  constructor(clock: Clock, lengthMs: () => number = () => readSliceMs) {
    this.#lengthMs = lengthMs;
    this.#clock = clock;
  }

  /** Whether further reads must wait; see {@link onceRenewed}. */
  get isOver(): boolean {
    const runningMs = this.#startedMs === null ? 0 : this.#clock.monotonicMs() - this.#startedMs;
    return this.#usedMs + runningMs >= this.#lengthMs();
  }

  /** Whether commands that wait should go before further reads. */
  get yieldsToCommands(): boolean {
    return this.#clock.monotonicMs() < this.#commandsUntilMs;
  }

  /** Runs reads now, and counts their time. */
  run<Answer>(read: () => Answer): Answer {
    if (this.#startedMs !== null) return read();
    const startedMs = this.#clock.monotonicMs();
    this.#startedMs = startedMs;
    try {
      return read();
    } finally {
      this.#startedMs = null;
      this.#charge(startedMs);
    }
  }

  /**
   * Runs a read as soon as a slice has time for it, in its caller's async context. Each read wakes only the next,
   * because waking all of them for each slice would take quadratic time.
   */
  async runInOrder<Answer>(read: () => Answer): Promise<Answer> {
    const previous = this.#lastQueued;
    if (previous === null && !this.isOver) return this.run(read);
    const done = Promise.withResolvers<void>();
    this.#lastQueued = done.promise;
    try {
      await previous;
      while (this.isOver) await new Promise<void>((resolve) => this.onceRenewed(resolve));
      return this.run(read);
    } finally {
      if (this.#lastQueued === done.promise) this.#lastQueued = null;
      done.resolve();
    }
  }

  /** Calls `resume` when the next slice begins. Call it only while {@link isOver}. */
  onceRenewed(resume: () => void): void {
    this.#waiting.add(resume);
  }

  /** Resumes whoever waits, and sets no further timer. */
  stop(): void {
    this.#isStopped = true;
    this.#renewal?.cancel();
    this.#renew();
  }

  #charge(startedMs: number): void {
    if (this.#isStopped) return;
    const nowMs = this.#clock.monotonicMs();
    this.#usedMs += nowMs - startedMs;
    if (this.isOver) {
      this.#commandsUntilMs = nowMs + Math.min(this.#usedMs, maxCommandsFirstMs);
      // A timer that is already due would leave no pause in which Deno polls its sockets.
      this.#renewal?.cancel();
      this.#renewal = null;
    }
    if (this.#usedMs >= this.#lengthMs() / 2) this.#renewal ??= this.#clock.after(0, () => this.#renew());
  }

  #renew(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    this.#renewal = null;
    this.#usedMs = 0;
    for (const resume of waiting) resume();
  }
}
