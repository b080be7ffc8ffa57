/**
 * Runs the effects that are due, on the leader. An *effect* is an asynchronous function of the program, such as sending
 * mail. A command schedules it, and it is retried until an attempt succeeds.
 *
 * - An attempt starts only after its *claim* is committed (`Schedule.claim`). So a deposed leader starts nothing, an
 *   earlier cancellation wins, and an attempt counts even if it crashes or blocks its node.
 * - The claim has already scheduled the next attempt, so an outcome that never reaches the log only causes a retry.
 * - An attempt cannot be stopped; only its `AbortSignal` can be aborted. After a timeout or a failover, the next attempt
 *   starts regardless, so attempts can overlap.
 * - An attempt that has read its signal and returns after its timeout may have given up, or may have finished. So it is
 *   retried, and the job's timeout grows by twice the overrun. That lets it end if it only needs more time.
 *
 * @module
 */
import { truncatedMessageOf } from "../../common/encoding/truncate.ts";
import type { Clock } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { EffectContext, Program } from "../program/program.ts";
import { decodePlain } from "../state/codec.ts";
import { withPrototypes } from "../state/copy.ts";
import { type SystemArea, tables } from "../program/system_area.ts";
import { decodeJob, type Job } from "../program/job_record.ts";
import { timeOf } from "../../rsm/service/records.ts";

const thresholds = defineThresholds("effects", {
  /** Maximum number of attempts in flight. An attempt that has timed out does not count. */
  maxInFlight: { normal: 64, tiny: 2 },
});

/** Maximum length of an error message, in characters. */
const maxMessageLength = 500;

/** Maximum number of extended timeouts. It bounds those that cancelled jobs leave behind. */
const maxExtensions = 100_000;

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
  /** The slots of the jobs whose claim, attempt or outcome is in flight. */
  readonly #busy = new Set<string>();
  /** The extended timeouts in milliseconds, by the effect's id. */
  readonly #timeoutsMs = new Map<string, number>();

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
      void this.#run(decodeJob(slot, record));
    }
    return Infinity;
  }

  /** Aborts all attempts. Call it when this node is no longer the leader. */
  abort(): void {
    const reason = new DOMException("this node is no longer the leader", "AbortError");
    for (const attempt of this.#inFlight.keys()) attempt.abort(reason);
  }

  /** The jobs whose claim or attempt is in flight, as they were before the claim. */
  get running(): Iterable<Job> {
    return this.#inFlight.values();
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
    let timeoutMs = program.effectTimeoutMs;
    let timer = clock.after(timeoutMs, () => onTimeout());
    const onTimeout = (): void => {
      // An earlier attempt may have returned since this one began.
      const extraMs = (this.#timeoutsMs.get(job.id) ?? 0) - timeoutMs;
      if (extraMs <= 0) {
        return attempt.abort(new DOMException(`it has not finished within ${timeoutMs} ms`, "TimeoutError"));
      }
      timeoutMs += extraMs;
      timer = clock.after(extraMs, onTimeout);
    };
    const aborted = new Promise<string>((resolve) =>
      signal.addEventListener("abort", () => resolve(signal.reason.message))
    );
    let hasReadSignal = false;
    const outcome = this.#call(job, {
      id: job.id,
      attempt: job.attempts,
      get signal(): AbortSignal {
        hasReadSignal = true;
        return signal;
      },
    });
    const error = await Promise.race([aborted, outcome]);
    timer.cancel();
    this.#release(attempt);
    // An effect that learns of a failover may return without having done its work, so that is no success.
    if (signal.reason?.name === "AbortError") return;
    if (error === null) this.#timeoutsMs.delete(job.id);
    else program.emit("effectFailed", `The effect ${job.name} failed and will be retried: ${error}`);
    const settled = settle(job, error);
    if (signal.aborted) {
      const abortedAtMs = clock.monotonicMs();
      void outcome.then(async (lateError) => {
        if (lateError !== null) return;
        if (hasReadSignal) this.#extend(job, timeoutMs + 2 * Math.ceil(clock.monotonicMs() - abortedAtMs));
        // An effect that never saw its signal has not given up.
        else await settle(await settled, null);
      });
    }
    await settled;
  }

  #extend({ id }: Job, timeoutMs: number): void {
    if (this.#timeoutsMs.size >= maxExtensions) this.#timeoutsMs.clear();
    this.#timeoutsMs.set(id, timeoutMs);
  }

  /** Resolves to null if the effect has succeeded, and otherwise to the error. */
  async #call({ name, argument }: Job, context: EffectContext): Promise<string | null> {
    try {
      await this.#options.program.effects[name]?.(withPrototypes(decodePlain(argument)), context);
      return null;
    } catch (error) {
      return truncatedMessageOf(error, maxMessageLength) ?? "it threw a value that cannot be converted to a string";
    }
  }

  async #whileBusy<Result>(job: Job, work: Promise<Result>): Promise<Result> {
    this.#busy.add(job.slot);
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
