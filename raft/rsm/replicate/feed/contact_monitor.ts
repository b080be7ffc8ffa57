/**
 * Detects the loss of contact with the cluster while a process is waiting for the state to change.
 *
 * @module
 */
import type { Clock, Timer } from "../../../common/ports/clock.ts";

/** Options of a {@link ContactMonitor}. */
export interface ContactMonitorOptions {
  readonly clock: Clock;
  /** Whether there is no contact with the cluster now. */
  readonly isLost: () => boolean;
  /** Time without contact, in milliseconds, after which waits fail. */
  readonly limitMs: number;
  /** Returns the error with which waits fail. */
  readonly error: () => Error;
}

/** Interval, in milliseconds, at which contact is checked while a wait is pending. */
const checkMs = 250;

/** Fails pending waits when a process has been out of contact with its cluster for too long. */
export class ContactMonitor {
  readonly #options: ContactMonitorOptions;
  readonly #waiting = new Set<(error: Error) => void>();
  /**
   * The pending waits for each `change` promise. They share one `then` callback, because a callback cannot be removed
   * from a promise. If each wait had its own callback, failed waits would leak memory until the promise settles.
   */
  readonly #changes = new WeakMap<Promise<void>, Set<() => void>>();
  #timer: Timer | null = null;
  /** When contact was lost, in monotonic milliseconds; null if there is contact. */
  #lostAtMs: number | null = null;

  /** The monitor runs only while something is waiting. */
  constructor(options: ContactMonitorOptions) {
    this.#options = options;
  }

  /** Whether any wait is pending. */
  get hasWaiters(): boolean {
    return this.#waiting.size > 0;
  }

  /** Resolves when `change` resolves. Rejects if contact has been lost for too long, or if the signal is aborted. */
  during(change: Promise<void>, signal: AbortSignal): Promise<void> {
    const waits = this.#waitsFor(change);
    return new Promise((resolve, reject) => {
      const end = (): void => {
        waits.delete(succeed);
        this.#waiting.delete(fail);
        if (this.#waiting.size === 0) this.#stop();
        signal.removeEventListener("abort", abort);
      };
      const fail = (error: Error): void => {
        end();
        reject(error);
      };
      const abort = (): void => fail(new Error("the signal was aborted", { cause: signal.reason }));
      const succeed = (): void => {
        end();
        resolve();
      };
      if (signal.aborted) return abort();
      signal.addEventListener("abort", abort);
      waits.add(succeed);
      this.#waiting.add(fail);
      this.#check();
    });
  }

  /** Fails all pending waits. */
  failAll(error: Error): void {
    for (const fail of [...this.#waiting]) fail(error);
  }

  #waitsFor(change: Promise<void>): Set<() => void> {
    const known = this.#changes.get(change);
    if (known !== undefined) return known;
    const waits = new Set<() => void>();
    this.#changes.set(change, waits);
    void change.then(() => {
      this.#changes.delete(change);
      for (const succeed of waits) succeed();
    });
    return waits;
  }

  #check(): void {
    const { clock, isLost, limitMs, error } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#lostAtMs = isLost() ? this.#lostAtMs ?? nowMs : null;
    if (this.#lostAtMs !== null && nowMs - this.#lostAtMs >= limitMs) {
      this.failAll(error());
    }
    if (this.#waiting.size > 0) {
      this.#timer ??= clock.after(checkMs, () => {
        this.#timer = null;
        this.#check();
      });
    }
  }

  #stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#lostAtMs = null;
  }
}
