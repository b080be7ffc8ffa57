/**
 * One attempt at a job: runs the handler, and records its outcome.
 *
 * @module
 */
import type { Claim } from "./claims.ts";
import { persist, type WorkerContext } from "./context.ts";
import { decodeRecord, decodeTries, unreadableError } from "./layout.ts";
import { completeCheck, type JobWrites, type QueueJob, refuse, writesProblem } from "./options.ts";
import { ClerkError } from "../errors.ts";
import { quote, truncatedMessageOf } from "../../../raft/common/encoding/truncate.ts";

/** How many characters of an error a failed job keeps. */
const maxErrorLength = 1_000;

/** A handler can throw any value, also undefined. */
interface Failure {
  readonly error: unknown;
}

export class Attempt {
  readonly #context: WorkerContext;
  readonly #claim: Claim;
  /** Aborted when the worker loses the lock under which it has claimed the job. */
  readonly #lockLost: AbortSignal;
  readonly #abort = new AbortController();
  /** The handler's calls of `complete` that are in flight. They never reject. */
  readonly #completions = new Set<Promise<unknown>>();
  /** Why the last of those calls did not complete the job. */
  #refusal: Failure | null = null;
  #failure: Failure | null = null;
  #isCompleted = false;
  #hasEnded = false;

  constructor(context: WorkerContext, claim: Claim, lockLost: AbortSignal) {
    this.#context = context;
    this.#claim = claim;
    this.#lockLost = lockLost;
  }

  /** Resolves when the handler has ended or timed out. Never rejects. */
  async run(): Promise<void> {
    const { keys, report } = this.#context;
    const { marker } = this.#claim;
    const id = keys.idOf(marker.key);
    const record = decodeRecord(this.#claim.record);
    if (record === null) {
      this.#failure = { error: unreadableError() };
      return report(new ClerkError("wrongType", `Job ${quote(id)} has failed: its record is missing or malformed`));
    }
    const { signal } = this.#abort;
    const attempt = decodeTries(marker.value).attempts;
    const job: QueueJob = { id, data: record.data, attempt, signal, complete: (writes) => this.#track(writes) };
    this.#failure = await this.#runHandler(job);
    this.#hasEnded = true;
    if (this.#completions.size > 0) await Promise.all(this.#completions);
    // A handler may have returned only because of the abort.
    if (!this.#isCompleted) this.#failure ??= signal.aborted ? { error: signal.reason } : this.#refusal;
    if (this.#failure !== null) report(this.#failure.error, job);
  }

  /**
   * Ends the claim, after {@link run}. Never rejects. Once `stop` is aborted, it tries at most once more and then
   * leaves the claim to a sweep, so that a close ends.
   */
  async record(stop: AbortSignal): Promise<void> {
    if (this.#isCompleted) return;
    const outcome = await persist(this.#context, stop, () => this.#endClaim());
    if (outcome === undefined && !this.#lockLost.aborted) await this.#endClaim().catch(this.#context.report);
  }

  /** Aborts the job's signal. */
  abort(reason: unknown): void {
    this.#abort.abort(reason);
  }

  #endClaim(): Promise<string | boolean> {
    const { claims } = this.#context;
    if (this.#failure === null) return claims.complete(this.#claim, {});
    const message = truncatedMessageOf(this.#failure.error, maxErrorLength) ?? "an error without a message";
    return claims.fail(this.#claim, message, "error");
  }

  #runHandler(job: QueueJob): Promise<Failure | null> {
    const { clerk, handler, settings: { jobTimeoutMs } } = this.#context;
    const { promise, resolve } = Promise.withResolvers<Failure | null>();
    const timer = jobTimeoutMs === Infinity ? null : clerk.clock.after(jobTimeoutMs, () => {
      const error = new ClerkError("timeout", `The job did not end within its jobTimeoutMs of ${jobTimeoutMs}`);
      resolve({ error });
      this.abort(error);
    });
    const end = (failure: Failure | null): void => {
      timer?.cancel();
      resolve(failure);
    };
    new Promise((done) => done(handler(job))).then(() => end(null), (error) => end({ error }));
    return promise;
  }

  /** Makes {@link run} wait for a call of `complete`, even if the handler does not. */
  #track(writes: JobWrites = {}): Promise<boolean> {
    const result = this.#complete(writes);
    const tracked: Promise<unknown> = result
      .catch((error) => {
        this.#refusal = { error };
      })
      .then(() => this.#completions.delete(tracked));
    this.#completions.add(tracked);
    return result;
  }

  async #complete(writes: JobWrites): Promise<boolean> {
    completeCheck.assert("complete()", writes);
    refuse("complete the job", writesProblem(writes));
    if (this.#isCompleted || this.#hasEnded || this.#abort.signal.aborted) return false;
    const outcome = await this.#context.claims.complete(this.#claim, writes);
    if (outcome === "completed") this.#isCompleted = true;
    else if (outcome === "refused") this.#refusal = { error: new Error("A comparison of complete() has failed") };
    else if (!this.#isCompleted) this.abort(new ClerkError("lockLost", "The job's claim has ended"));
    return outcome === "completed";
  }
}
