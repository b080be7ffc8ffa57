/**
 * The interfaces for time and randomness, which tests can simulate. Timeouts and cluster time (the timestamps in the
 * log) depend on the clock. Raft's safety does not depend on the clock, except when leader leases are used (see
 * `core/lease.ts`).
 *
 * @module
 */
import { afterEvents, monotonicMs, startTimer } from "../runtime/host_time.ts";
import { offAbort, onAbort } from "../runtime/abort_listeners.ts";

/** A timer. */
export interface Timer {
  /** Cancels the timer; does nothing if it has already fired. */
  cancel(): void;
  /** Lets the process exit before the timer fires. Absent in simulated timers. */
  unref?(): void;
}

/** Time, real or simulated. */
export interface Clock {
  /** Monotonic time in fractional milliseconds, measured from an arbitrary origin. */
  monotonicMs(): number;
  /** Wall-clock time in whole milliseconds since the Unix epoch. It may jump forwards or backwards. */
  wallMs(): number;
  /**
   * Called with the cluster time, which is the latest timestamp of any applied entry. If the clock's wall-clock time is
   * behind the cluster time, this method advances the wall-clock time (see `members/clocks.ts`).
   */
  follow?(wallMs: number): void;
  /**
   * The latest that the wall-clock time may be. It exceeds {@link wallMs} while a jump of the machine's clock is neither
   * confirmed nor refuted (see `members/clocks.ts`).
   *
   * @internal
   */
  maxWallMs?(): number;
  /**
   * Whether time passes while the caller waits. It is absent in a clock that a test advances by hand.
   *
   * @internal
   */
  readonly isRunning?: boolean;
  /** Calls `callback` once, `delayMs` from now or later. */
  after(delayMs: number, callback: () => void): Timer;
  /**
   * Calls `callback` after the I/O events that are ready now. It is absent in a clock that a test advances by hand.
   *
   * @internal
   */
  afterEvents?(callback: () => void): void;
}

/** Resolves after `delayMs`. If `signal` is aborted before then, rejects with the signal's reason. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const abort = (): void => {
      timer.cancel();
      reject(signal?.reason);
    };
    const timer = clock.after(delayMs, () => {
      offAbort(signal, abort);
      resolve();
    });
    onAbort(signal, abort);
  });
}

/** Calls `callback` as soon as the event loop has run. */
export function yieldToEvents(clock: Clock, callback: () => void): Timer {
  if (clock.afterEvents === undefined) return clock.after(0, callback);
  let isCancelled = false;
  clock.afterEvents(() => isCancelled || callback());
  return { cancel: () => void (isCancelled = true) };
}

/** The maximum delay of `setTimeout`, in milliseconds. A timer with a longer delay fires immediately. */
const longestTimerMs = 2 ** 31 - 1;

/** The clock of this machine. */
export const realClock: Clock = {
  isRunning: true,
  monotonicMs,
  afterEvents,
  wallMs: () => Date.now(),
  after(delayMs, callback) {
    if (!(delayMs > longestTimerMs)) return startTimer(Math.max(0, delayMs), callback);
    let rest: Timer | undefined;
    const first = startTimer(longestTimerMs, () => {
      rest = realClock.after(delayMs - longestTimerMs, callback);
    });
    return { cancel: () => (rest ?? first).cancel(), unref: () => (rest ?? first).unref?.() };
  },
};

/**
 * A single timer shared by all periodic checks that have the same period. Sharing matters because timer wake-ups
 * dominate the CPU cost of an idle connection. It also helps under load: with a thousand busy clients, one timer per
 * connection would account for a sixth of the CPU time.
 */
export class SharedTimer {
  static readonly #all = new WeakMap<Clock, Map<string, SharedTimer>>();
  readonly #clock: Clock;
  readonly #periodMs: number;
  readonly #keepsAlive: boolean;
  readonly #checks = new Set<() => void>();
  /** Null while there is nothing to check. */
  #timer: Timer | null = null;

  private constructor(clock: Clock, periodMs: number, keepsAlive: boolean) {
    this.#clock = clock;
    this.#periodMs = periodMs;
    this.#keepsAlive = keepsAlive;
  }

  /**
   * Returns the timer for a period. If `kind` is "ref", the timer keeps the process alive while a check is registered.
   */
  static of(clock: Clock, periodMs: number, kind: "ref" | "unref"): SharedTimer {
    const timers = this.#all.get(clock) ?? new Map<string, SharedTimer>();
    this.#all.set(clock, timers);
    const key = `${kind} ${periodMs}`;
    const timer = timers.get(key) ?? new SharedTimer(clock, periodMs, kind === "ref");
    timers.set(key, timer);
    return timer;
  }

  /** Calls `check` once per period, starting at the end of the current period. */
  add(check: () => void): Timer {
    this.#checks.add(check);
    if (this.#timer === null) this.#wait();
    return { cancel: () => this.#remove(check) };
  }

  #wait(): void {
    this.#timer = this.#clock.after(this.#periodMs, () => {
      this.#wait();
      for (const check of this.#checks) check();
    });
    if (!this.#keepsAlive) this.#timer.unref?.();
  }

  #remove(check: () => void): void {
    this.#checks.delete(check);
    if (this.#checks.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }
}

/** A source of random numbers, real or seeded. */
export interface Random {
  /** Returns a uniformly distributed number in [0, 1). */
  next(): number;
}

/** The runtime's random number generator. */
export const realRandom: Random = { next: () => Math.random() };

/**
 * Exponential backoff: each pause is twice as long as the previous one, up to a limit. With a random source, jitter
 * shortens each pause by up to half, so that clients that failed together do not retry together.
 */
export class Backoff {
  readonly #shortestMs: number;
  readonly #longestMs: number;
  readonly #random: Random | null;
  #nextMs: number;

  /** The first pause is `shortestMs`, and no pause exceeds `longestMs`. */
  constructor(shortestMs: number, longestMs = Infinity, random: Random | null = null) {
    this.#shortestMs = shortestMs;
    this.#nextMs = shortestMs;
    this.#longestMs = longestMs;
    this.#random = random;
  }

  /** The next pause without jitter, in milliseconds. */
  get fullMs(): number {
    return this.#nextMs;
  }

  /** Returns the next pause, in milliseconds. */
  next(): number {
    const fullMs = this.#nextMs;
    this.#nextMs = Math.min(2 * fullMs, this.#longestMs);
    return this.#random === null ? fullMs : fullMs * (0.5 + 0.5 * this.#random.next());
  }

  /** Resets the pause to the shortest one. */
  reset(): void {
    this.#nextMs = this.#shortestMs;
  }
}
