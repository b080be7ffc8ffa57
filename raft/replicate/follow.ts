/**
 * Implements `follow()`, which yields the current value of a part of the state, and a new value whenever that part
 * changes.
 *
 * @module
 */
import { encodeCopy, textOfBytes } from "./codec.ts";
import { copyPlain, type LargeCollection, withPrototypes } from "./copy.ts";
import type { Clock, Timer } from "../ports/clock.ts";

/** The source of a {@link Follow}. */
export interface Followed<Answer> {
  /** Resolves when {@link read} sees everything that was acknowledged before the call. */
  readonly catchUp: (signal: AbortSignal) => Promise<void>;
  /** Returns a copy of the current answer. */
  readonly read: () => Answer;
  /**
   * Resolves when the state has changed since the call. Rejects if `signal` is aborted, or if this process has lost
   * contact with the cluster, so that the state may be out of date.
   */
  readonly nextChange: (signal: AbortSignal) => Promise<void>;
}

/** The async iterator that `follow` returns. */
export class Follow<Answer> implements AsyncIterableIterator<Answer, undefined>, AsyncDisposable {
  readonly #followed: Followed<Answer>;
  readonly #abort = new AbortController();
  readonly #signal: AbortSignal;
  /** Resolves when the state can be read. */
  readonly #ready: Promise<void>;
  /** The last answer, encoded. */
  #last: string | null = null;
  #change: Promise<void> | null = null;
  /** Settles when the latest call of {@link next} has finished, so that calls run one at a time. */
  #queue: Promise<unknown> = Promise.resolve();

  /**
   * Created by `follow`. Aborting any of the signals ends the iteration.
   *
   * @internal
   */
  constructor(followed: Followed<Answer>, ...signals: readonly (AbortSignal | undefined)[]) {
    this.#followed = followed;
    this.#signal = AbortSignal.any([this.#abort.signal, ...signals.filter((signal) => signal !== undefined)]);
    this.#ready = followed.catchUp(this.#signal);
    // A failure also rejects the first `next`.
    this.#ready.catch(() => {});
  }

  /**
   * Returns the next answer. Rejects if the node is partitioned or the read function throws. A rejection ends the
   * iteration.
   */
  next(): Promise<IteratorResult<Answer, undefined>> {
    const result = this.#queue.then(() => this.#next());
    this.#queue = result.catch(() => this.#abort.abort());
    return result;
  }

  async #next(): Promise<IteratorResult<Answer, undefined>> {
    try {
      await this.#ready;
      while (!this.#signal.aborted) {
        await this.#change;
        const change = this.#change = this.#followed.nextChange(this.#signal);
        // If this promise rejects, the next call of `next` reports the error.
        change.catch(() => {});
        const answer = this.#followed.read();
        const fingerprint = fingerprintOf(answer);
        if (fingerprint === this.#last) continue;
        this.#last = fingerprint;
        return { done: false, value: withPrototypes(answer) };
      }
    } catch (error) {
      if (!this.#signal.aborted) throw error;
    }
    return { done: true, value: undefined };
  }

  /** Ends the iteration, even while a call of {@link next} is pending. */
  return(): Promise<IteratorResult<Answer, undefined>> {
    this.#abort.abort();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Returns this iterator. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Ends the iteration. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

/**
 * Returns a string that identifies an answer. ReplicatedMaps are represented by their digests, which collide with a
 * probability of 2^-32.
 */
function fingerprintOf(answer: unknown): string {
  const maps: LargeCollection[] = [];
  const bytes = encodeCopy(copyPlain(answer, "answer"), maps);
  return `${textOfBytes(bytes)} ${maps.map(({ digest }) => digest).join()}`;
}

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
    return new Promise((resolve, reject) => {
      const end = (): void => {
        this.#waiting.delete(fail);
        if (this.#waiting.size === 0) this.#stop();
        signal.removeEventListener("abort", abort);
      };
      const fail = (error: Error): void => {
        end();
        reject(error);
      };
      const abort = (): void => fail(new Error("the signal was aborted", { cause: signal.reason }));
      change.then(() => {
        end();
        resolve();
      }, fail);
      if (signal.aborted) return abort();
      signal.addEventListener("abort", abort);
      this.#waiting.add(fail);
      this.#check();
    });
  }

  /** Fails all pending waits. */
  failAll(error: Error): void {
    for (const fail of [...this.#waiting]) fail(error);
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
