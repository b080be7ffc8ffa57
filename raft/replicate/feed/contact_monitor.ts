/**
 * Detects the loss of contact with the cluster while a process is waiting for the state to change.
 *
 * @module
 */
import type { Clock, Timer } from "../../common/ports/clock.ts";
import { invariant } from "../../core/invariant.ts";

/** Options of a {@link ContactMonitor}. */
export interface ContactMonitorOptions {
  readonly clock: Clock;
  /** Whether there is no contact with the cluster now. */
  readonly isLost: () => boolean;
  /** Time without contact, in milliseconds, after which a wait fails. */
  readonly limitMs: number;
  /** Returns the error with which a wait fails. */
  readonly error: () => Error;
}

/** Interval, in milliseconds, at which contact is checked while a wait is pending. */
const checkMs = 250;

/** Fails a pending wait when a process has been out of contact with its cluster for too long. */
export class ContactMonitor {
  readonly #options: ContactMonitorOptions;
  /** Ends the pending wait, with an error or null. There is at most one, which all viewers share (`viewers.ts`). */
  #settle: ((error: Error | null) => void) | null = null;
  /**
   * The pending `change` of the latest wait. Its waits share one `then` callback, because a callback cannot be removed
   * from a promise. If each wait had its own callback, failed waits would leak memory until the promise settles.
   */
  #change: Promise<void> | null = null;
  #timer: Timer | null = null;
  /** When contact was lost, in monotonic milliseconds; null if there is contact. */
  #lostAtMs: number | null = null;

  /** The monitor runs only while something is waiting. */
  constructor(options: ContactMonitorOptions) {
    this.#options = options;
  }

  /** Whether a wait is pending. */
  get isWaiting(): boolean {
    return this.#settle !== null;
  }

  /** Resolves when `change` resolves. Rejects if contact has been lost for too long, or if the signal is aborted. */
  during(change: Promise<void>, signal: AbortSignal): Promise<void> {
    invariant(!this.isWaiting, "waits for a change must not overlap");
    if (change !== this.#change) this.#observe(change);
    return new Promise((resolve, reject) => {
      const abort = (): void => this.fail(new Error("the signal was aborted", { cause: signal.reason }));
      this.#settle = (error) => {
        this.#settle = null;
        this.#timer?.cancel();
        this.#lostAtMs = null;
        signal.removeEventListener("abort", abort);
        if (error === null) resolve();
        else reject(error);
      };
      if (signal.aborted) return abort();
      signal.addEventListener("abort", abort);
      this.#check();
    });
  }

  /** Fails the pending wait, if there is one. */
  fail(error: Error): void {
    this.#settle?.(error);
  }

  #observe(change: Promise<void>): void {
    this.#change = change;
    void change.then(() => {
      if (this.#change !== change) return;
      this.#change = null;
      this.#settle?.(null);
    });
  }

  #check(): void {
    const { clock, isLost, limitMs, error } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#lostAtMs = isLost() ? this.#lostAtMs ?? nowMs : null;
    if (this.#lostAtMs !== null && nowMs - this.#lostAtMs >= limitMs) this.fail(error());
    else this.#timer = clock.after(checkMs, () => this.#check());
  }
}
