/**
 * The producers and workers of the queue scenario.
 *
 * @module
 */
import { ClerkError, type QueueWorker, type RunningJob, step, type TransactionComparison } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import type { Counters } from "../reports/counters.ts";
import { addedKey, attempts, doneKey, failedKey, hopeless, type JobHistory, newHistory } from "./checks.ts";
import { type AnyClerk, queueName } from "./store.ts";

const jobTimeoutMs = 2_000;
const falseComparison = { key: `${queueName}missing`, value: "" };

/** Many jobs have these ids, one after the other. */
const reusedIds = ["a", "a/b", "b"];

/** The errors that faults may cause. */
const expectedCodes = new Set(["timeout", "overloaded", "unknown", "lockLost"]);

export class Programs {
  readonly jobs: JobHistory[] = [];
  /** The ids that were passed to `retry`. */
  readonly #retried = new Set<string>();
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #random: SeededRandom;
  #longJob = Promise.withResolvers<void>();

  constructor(simulation: Simulation, counters: Counters) {
    this.#simulation = simulation;
    this.#counters = counters;
    this.#random = simulation.random.stream("programs");
  }

  /** Adds a few jobs, and may remove or retry one. */
  async produce(clerk: AnyClerk): Promise<void> {
    const random = this.#random;
    const queue = clerk.queue(queueName);
    await Promise.all(Array.from({ length: random.pick([1, 1, 4]) }, () => this.#add(clerk)));
    const job = random.pick(this.jobs.slice(-8));
    if (random.chance(0.3) && !reusedIds.includes(job.id)) {
      const removed = await orUnknown(queue.remove(job.id));
      if (removed === true && job.removed === true) throw new Violation("jobs", `${job.id} was removed twice`);
      if (removed !== false && job.removed !== true) job.removed = removed;
    }
    if (random.chance(0.8)) return;
    const failed = await Array.fromAsync(queue.failed());
    if (failed.length === 0) return;
    const { id } = random.pick(failed);
    this.#retried.add(id);
    for (const job of this.jobs.filter((one) => one.id === id)) {
      job.mustStayFailed = false;
      job.retries++;
    }
    await orUnknown(queue.retry(id));
  }

  /** Resolves when a worker starts a job that takes a while. */
  nextLongJob(): Promise<void> {
    this.#longJob = Promise.withResolvers();
    return this.#longJob.promise;
  }

  /** `isReleased` says that the Clerk is of the last release. */
  work(clerk: AnyClerk, isReleased: boolean): QueueWorker {
    const random = this.#random;
    const handle = (job: RunningJob<number>): Promise<void> => {
      if (isReleased) this.#counters.add("job run by an earlier release");
      return this.#handle(clerk, job);
    };
    return clerk.queue<number>(queueName).work(handle, {
      attempts,
      jobTimeoutMs,
      concurrency: random.pick([1, 2, 8]),
      backoffMs: random.pick([0, 100]),
      leaseMs: random.pick([600, 1_500, 4_000]),
      onError: (error) => this.#onError(error),
    });
  }

  #newJob(reusedId = this.#random.pick(reusedIds)): JobHistory {
    const number = this.jobs.length;
    const id = this.#random.chance(0.25) ? reusedId : `job/${number}`;
    const job = newHistory(number, id);
    this.jobs.push(job);
    return job;
  }

  async #add(clerk: AnyClerk): Promise<void> {
    const random = this.#random;
    const job = this.#newJob();
    const adding = clerk.queue(queueName).add(job.number, {
      id: job.id,
      delayMs: random.pick([0, 0, -1, 50, 1_500]),
      compare: random.chance(0.05) ? [falseComparison] : [],
      then: [step.increment(addedKey(job))],
    });
    job.added = await orUnknown(adding.then((result) => result !== null));
  }

  /** It ignores the job's signal, as a careless handler would. */
  async #handle(clerk: AnyClerk, running: RunningJob<number>): Promise<void> {
    const { id, data, attempt, signal } = running;
    const random = this.#random;
    const job = this.jobs[data];
    if (job?.id !== id || attempt > attempts) throw new Violation("jobs", `attempt ${attempt} at ${id} has ${data}`);
    signal.addEventListener("abort", () => {
      if (signal.reason.code === "closed") this.#counters.add("job handed back");
    });
    const workMs = random.chance(0.05) ? jobTimeoutMs + random.between(-5, 300) : random.pick([0, 0, 20, 600]);
    if (workMs >= 600) this.#longJob.resolve();
    await sleep(clerk.clock, workMs);
    if (random.chance(0.2)) throw new Error("planned");
    if (random.chance(0.1)) {
      job.hasReturned = true;
      return;
    }
    const complete = () => this.#complete(clerk, running, job);
    const postpone = () => this.#postpone(running);
    const endings = [complete, complete, complete, complete, postpone, () => this.#fail(running, job)];
    await Promise.all(Array.from({ length: random.pick([1, 1, 1, 2]) }, () => random.pick(endings)()));
  }

  async #complete(clerk: AnyClerk, running: RunningJob<number>, job: JobHistory): Promise<void> {
    const random = this.#random;
    const position = job.completions.push("unknown") - 1;
    const compare = this.#comparisons(job);
    const then = [step.append(doneKey(job), `${position};`)];
    if (!random.chance(0.3)) {
      job.completions[position] = await running.complete({ compare, then });
      return;
    }
    const next = this.#newJob(reusedIds.includes(job.id) ? job.id : undefined);
    const adding = clerk.queue(queueName).prepare(next.number, { id: next.id, delayMs: random.pick([0, 50]) });
    next.added = await running.complete({
      compare: [...compare, ...adding.compare],
      then: [...then, ...adding.then, step.increment(addedKey(next))],
    });
    job.completions[position] = next.added;
    if (next.added) this.#counters.add("job added by a completion");
  }

  async #postpone({ postpone }: RunningJob): Promise<void> {
    if (await postpone(this.#random.pick([0, 50, 1_500]))) this.#counters.add("job postponed");
  }

  async #fail({ fail }: RunningJob, job: JobHistory): Promise<void> {
    const isFailed = this.#random.chance(0.6) ? await this.#failWithWrites(fail, job) : await fail(new Error(hopeless));
    if (!isFailed) return;
    this.#counters.add("job failed by its handler");
    job.mustStayFailed = !this.#retried.has(job.id);
  }

  async #failWithWrites(fail: RunningJob["fail"], job: JobHistory): Promise<boolean> {
    const position = job.failures.push("unknown") - 1;
    const then = [step.append(failedKey(job), `${position};`)];
    const isFailed = await fail(new Error(hopeless), { compare: this.#comparisons(job), then });
    job.failures[position] = isFailed;
    if (isFailed) this.#counters.add("failure committed with writes");
    return isFailed;
  }

  #comparisons(job: JobHistory): TransactionComparison[] {
    return this.#random.pick([[], [], [], [{ key: addedKey(job), value: "1" }], [falseComparison]]);
  }

  #onError(error: unknown): void {
    if (String(error).includes("its worker died")) this.#counters.add("job taken from a dead worker");
    if (error instanceof ClerkError && expectedCodes.has(error.code)) return;
    if (!/^Error: (planned|hopeless|A comparison)/.test(String(error))) this.#simulation.scheduler.fail(error);
  }
}

/** A call without a timeout still has an unknown outcome if its session expires. */
async function orUnknown(call: Promise<boolean>): Promise<boolean | "unknown"> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof ClerkError && error.code === "unknown") return "unknown";
    throw error;
  }
}
