/**
 * Runs the effects that are due, on the leader. An *effect* is an asynchronous function of the program, such as sending
 * mail. A command schedules it, and it is retried until an attempt succeeds.
 *
 * - An attempt starts only after its *claim* is committed (`Schedule.claim`). So a deposed leader starts nothing, an
 *   earlier cancellation wins, and an attempt counts even if it crashes or blocks its node.
 * - The claim has already scheduled the next attempt, so an outcome that never reaches the log only causes a retry.
 * - An attempt cannot be stopped; only its `AbortSignal` can be aborted. After a timeout or a failover, the next attempt
 *   starts regardless, so attempts can overlap.
 *
 * @module
 */
import { truncatedMessageOf } from "../../encoding/truncate.ts";
import type { Clock } from "../../ports/clock.ts";
import { defineThresholds } from "../../ports/thresholds.ts";
import type { Program } from "../program.ts";
import { decodePlain } from "../state/codec.ts";
import { withPrototypes } from "../state/copy.ts";
import { type SystemArea, tables } from "../system_area.ts";
import { decodeJob, type Job } from "../job_record.ts";
import { timeOf } from "../../service/records.ts";

const thresholds = defineThresholds("effects", {
  /** Maximum number of attempts in flight. An attempt that has timed out does not count. */
  maxInFlight: { normal: 64, tiny: 1 },
});

/**
 * Effects with this many unfinished attempts run one at a time. So one that crashes its node does not get its
 * neighbours parked.
 */
const suspectAttempts = 3;

/** Maximum length of an error message, in characters. */
const maxMessageLength = 500;

/** Options of an {@link EffectRunner}. */
export interface EffectRunnerOptions {
  readonly program: Pick<Program<object>, "effects" | "effectTimeoutMs" | "emit">;
  readonly clock: Clock;
  /** Commits a claim. Resolves to the claimed job, or to null if no attempt may start. */
  readonly claim: (job: Job) => Promise<Job | null>;
  /** Tries to record the outcome of an attempt; `error` is null for a success. Resolves to the job, in its new slot. */
  readonly settle: (job: Job, error: string | null) => Promise<Job>;
  /** Called when another effect may be able to start. */
  readonly onCapacity: () => void;
}

/** See the module's description. */
export class EffectRunner {
  readonly #options: EffectRunnerOptions;
  readonly #inFlight = new Map<AbortController, Job>();
  /** The jobs whose claim, attempt or outcome is in flight, by slot. */
  readonly #busy = new Map<string, Job>();

  constructor(options: EffectRunnerOptions) {
    this.#options = options;
  }

  /**
   * Starts the effects that are due, up to `maxInFlight`. Returns the cluster time at which the next effect is due;
   * Infinity if there is none, or no capacity for it.
   */
  start(system: SystemArea, nowMs: number): number {
    for (const [slot, record] of system.records(tables.effects)) {
      if (this.#inFlight.size >= thresholds.maxInFlight) break;
      if (this.#busy.has(slot)) continue;
      if (timeOf(slot) > nowMs) return timeOf(slot);
      const job = decodeJob(slot, record);
      if (!isSuspect(job) || ![...this.#inFlight.values()].some(isSuspect)) void this.#run(job);
    }
    return Infinity;
  }

  /** Aborts all attempts. Call it when this node is no longer the leader. */
  abort(): void {
    const reason = new DOMException("this node is no longer the leader", "AbortError");
    for (const attempt of this.#inFlight.keys()) attempt.abort(reason);
  }

  /** Records the running attempts as failed, so that an orderly shutdown does not count as a crash. */
  reportShutdown(): void {
    for (const job of this.#busy.values()) void this.#options.settle(job, "its node was shut down");
  }

  async #run(due: Job): Promise<void> {
    const attempt = new AbortController();
    this.#inFlight.set(attempt, due);
    const job = await this.#whileBusy(due, this.#options.claim(due));
    if (job === null || attempt.signal.aborted) this.#release(attempt);
    else await this.#whileBusy(job, this.#attempt(job, attempt));
  }

  async #attempt(job: Job, attempt: AbortController): Promise<void> {
    const { program, clock, settle } = this.#options;
    const { signal } = attempt;
    const timer = clock.after(program.effectTimeoutMs, () => {
      attempt.abort(new DOMException(`it has not finished within ${program.effectTimeoutMs} ms`, "TimeoutError"));
    });
    const aborted = new Promise<string>((resolve) =>
      signal.addEventListener("abort", () => resolve(signal.reason.message))
    );
    const outcome = this.#call(job, signal);
    const error = await Promise.race([aborted, outcome]);
    timer.cancel();
    this.#release(attempt);
    // An effect that learns of a failover may return without having done its work, so that is no success.
    if (signal.reason?.name === "AbortError") return;
    if (error !== null) program.emit("effectFailed", `The effect ${job.name} failed and will be retried: ${error}`);
    const moved = await settle(job, error);
    // Otherwise an effect that always outlasts its timeout would be repeated forever.
    if (signal.aborted) void outcome.then((lateError) => lateError === null ? settle(moved, null) : undefined);
  }

  /** Resolves to null if the effect has succeeded, and otherwise to the error. */
  async #call({ name, argument, id, attempts }: Job, signal: AbortSignal): Promise<string | null> {
    try {
      const context = { id, attempt: attempts, signal };
      await this.#options.program.effects[name]?.(withPrototypes(decodePlain(argument)), context);
      return null;
    } catch (error) {
      return truncatedMessageOf(error, maxMessageLength) ?? "it threw a value that cannot be converted to a string";
    }
  }

  async #whileBusy<Result>(job: Job, work: Promise<Result>): Promise<Result> {
    this.#busy.set(job.slot, job);
    const result = await work;
    this.#busy.delete(job.slot);
    this.#options.onCapacity();
    return result;
  }

  #release(attempt: AbortController): void {
    this.#inFlight.delete(attempt);
    this.#options.onCapacity();
  }
}

function isSuspect({ unfinished }: Job): boolean {
  return unfinished >= suspectAttempts;
}
