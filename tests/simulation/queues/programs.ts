/**
 * The producers and workers of the queue scenario.
 *
 * @module
 */
import { ClerkError, type QueueJob, type QueueWorker, step } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import type { Counters } from "../reports/counters.ts";
import { addedKey, attempts, doneKey, type JobHistory } from "./checks.ts";
import { type AnyClerk, queueName } from "./store.ts";

const jobTimeoutMs = 2_000;
const falseComparison = { key: `${queueName}missing`, value: "" };

/** Many jobs have these ids, one after the other. */
const reusedIds = ["a", "a/b", "b"];

/** The errors that faults may cause. */
const expectedCodes = new Set(["timeout", "unknown", "lockLost"]);

export class Programs {
  readonly jobs: JobHistory[] = [];
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #random: SeededRandom;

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
    if (failed.length > 0) await orUnknown(queue.retry(random.pick(failed).id));
  }

  work(clerk: AnyClerk): QueueWorker {
    const random = this.#random;
    return clerk.queue<number>(queueName).work((job) => this.#handle(clerk, job), {
      attempts,
      jobTimeoutMs,
      concurrency: random.pick([1, 2, 8]),
      backoffMs: random.pick([0, 100]),
      leaseMs: random.pick([600, 1_500, 4_000]),
      onError: (error) => this.#onError(error),
    });
  }

  async #add(clerk: AnyClerk): Promise<void> {
    const random = this.#random;
    const number = this.jobs.length;
    const id = random.chance(0.25) ? random.pick(reusedIds) : `job/${number}`;
    const job: JobHistory = { number, id, added: "unknown", removed: false, hasReturned: false, completions: [] };
    this.jobs.push(job);
    const adding = clerk.queue(queueName).add(number, {
      id,
      delayMs: random.pick([0, 0, 0, 50, 1_500]),
      compare: random.chance(0.05) ? [falseComparison] : [],
      then: [step.increment(addedKey(job))],
    });
    job.added = await orUnknown(adding.then((result) => result !== null));
  }

  /** It ignores the job's signal, as a careless handler would. */
  async #handle({ clock }: AnyClerk, { id, data, attempt, complete }: QueueJob<number>): Promise<void> {
    const random = this.#random;
    const job = this.jobs[data];
    if (job?.id !== id || attempt > attempts) throw new Violation("jobs", `attempt ${attempt} at ${id} has ${data}`);
    await sleep(clock, random.chance(0.05) ? jobTimeoutMs + random.between(-5, 300) : random.pick([0, 0, 20, 600]));
    if (random.chance(0.2)) throw new Error("planned");
    if (random.chance(0.1)) {
      job.hasReturned = true;
      return;
    }
    await Promise.all(Array.from({ length: random.pick([1, 1, 1, 2]) }, async () => {
      const position = job.completions.push("unknown") - 1;
      const compare = random.pick([[], [], [], [{ key: addedKey(job), value: "1" }], [falseComparison]]);
      const then = [step.append(doneKey(job), `${position};`)];
      job.completions[position] = await complete({ compare, then });
    }));
  }

  #onError(error: unknown): void {
    if (String(error).includes("its worker died")) this.#counters.add("job taken from a dead worker");
    if (error instanceof ClerkError && expectedCodes.has(error.code)) return;
    if (!/^Error: (planned|A comparison)/.test(String(error))) this.#simulation.scheduler.fail(error);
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
