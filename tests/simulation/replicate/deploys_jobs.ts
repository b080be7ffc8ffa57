/**
 * The jobs of the scenario "deploys": a record of the attempts of all effects, and *bad jobs*, which hang, block or
 * crash their node.
 *
 * @module
 */
import type { EffectContext } from "../../../raft/replicate/program/program.ts";
import type { JobInfo } from "../../../raft/replicate/jobs/listing.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { type App, type Misdeed, reportMs } from "./deploys_program.ts";

/** The attempts of each effect, by id. */
export class Attempts {
  /** The term in which each attempt started, by its number. */
  readonly #terms = new Map<string, Map<number, number>>();
  readonly #stoppedTerms = new Set<number | undefined>();

  /** Call it before an orderly stop, in which a leader gives its attempts back. */
  allowRepeats(status: { readonly role: string; readonly term: number } | undefined): void {
    if (status?.role === "leader") this.#stoppedTerms.add(status.term);
  }

  /** Records that an attempt starts. Calls `fail` if its number was used before. */
  add({ id, attempt }: EffectContext, term: number, fail: (violation: Violation) => void): void {
    const terms = this.#terms.get(id) ?? new Map<number, number>();
    const isGivenBack = terms.get(attempt) !== term && this.#stoppedTerms.has(terms.get(attempt));
    if (terms.has(attempt) && !isGivenBack) {
      fail(new Violation("mutual-exclusion", `attempt ${attempt} of ${id} has started twice`));
    }
    this.#terms.set(id, terms.set(attempt, term));
  }

  /** Checks that attempts are consecutive. A number is skipped only if a leader loses its role just after the claim. */
  check(): void {
    for (const [id, terms] of this.#terms) {
      let [last, lastTerm] = [0, 0];
      for (const [attempt, term] of [...terms].sort(([one], [other]) => one - other)) {
        if (attempt - last - 1 > Math.max(0, term - lastTerm)) {
          throw new Violation("acknowledged-writes", `attempt ${attempt} of ${id} follows attempt ${last}`);
        }
        [last, lastTerm] = [attempt, term];
      }
    }
  }
}

/** What bad jobs need from the scenario. */
export interface BadJobsOptions {
  readonly simulation: Simulation;
  readonly client: Pick<App, "call" | "jobs">;
  /** Kills a node. A supervisor restarts it. */
  readonly crash: (id: string) => void;
  /** Stops a node's event loop for a while. */
  readonly pause: (id: string, durationMs: number) => Promise<void>;
}

/** Timeout of the calls that must succeed beside a bad job, and the time in which it must be dealt with. */
const callMs = 15_000;
const limitMs = 60_000;

/**
 * How often each kind may run. A crashing timer runs once without a claim, and an operator steps in after two attempts.
 */
const maxRuns: Readonly<Record<Misdeed, number>> = {
  "timer crashes": 4,
  "effect crashes": 4,
  "effect blocks": 3,
  "effect hangs": 6,
};

/** Schedules one bad job at a time, and acts as the operator. */
export class BadJobs {
  readonly #options: BadJobsOptions;
  #runs = 0;
  #isFixed = false;
  /** The due times of the runs of the recurring effect, modulo its period. */
  readonly #phases = new Set<number>();

  constructor(options: BadJobsOptions) {
    this.#options = options;
  }

  /** The body of a bad job on node `id`. */
  misbehave(misdeed: Misdeed, id: string): Promise<void> | undefined {
    if (this.#isFixed) return undefined;
    if (++this.#runs > maxRuns[misdeed]) {
      this.#options.simulation.scheduler.fail(new Violation("liveness", `${misdeed} for the ${this.#runs}th time`));
    }
    if (misdeed === "effect blocks") return this.#options.pause(id, 1_200);
    if (misdeed === "effect hangs") return this.#runs <= 2 ? new Promise(() => {}) : undefined;
    this.#options.crash(id);
    return new Promise(() => {});
  }

  /** Resolves when the job is gone. Other calls must succeed meanwhile. */
  async run(misdeed: Misdeed): Promise<void> {
    const { simulation, client } = this.#options;
    const limits = { timeoutMs: callMs };
    [this.#runs, this.#isFixed] = [0, false];
    const fail = (error: unknown): never => {
      throw new Violation("liveness", `${misdeed}, after ${this.#runs} runs: ${error}`);
    };
    await client.call.misbehave(misdeed, limits).catch(fail);
    for (const endMs = simulation.nowMs + limitMs;; await simulation.sleep(200)) {
      await client.call.drop(undefined, limits).catch(fail);
      const job = await this.#find(misdeed).catch(fail);
      if (simulation.nowMs > endMs) fail(`it is ${job?.state ?? "gone"}`);
      if (job === undefined && this.#isOver(misdeed)) return;
      if (misdeed === "timer crashes" && job !== undefined && job.attempts >= 2) {
        this.#isFixed = true;
        await client.jobs.retry(job.id, limits).catch(fail);
      } else if (misdeed === "effect crashes" && job !== undefined && job.attempts >= 2) {
        this.#isFixed = await client.jobs.cancel(job.id, limits).catch(fail);
        if (!this.#isFixed) fail("it cannot be cancelled");
      }
    }
  }

  /** A list can miss a job that moves, so its absence alone proves nothing. */
  #isOver(misdeed: Misdeed): boolean {
    return this.#isFixed || (misdeed === "effect blocks" && this.#runs > 0) ||
      (misdeed === "effect hangs" && this.#runs > 2);
  }

  async #find(misdeed: Misdeed): Promise<JobInfo | undefined> {
    const jobs = await Array.fromAsync(this.#options.client.jobs.list({ timeoutMs: callMs }));
    for (const { name, state, timeMs } of jobs) {
      if (name === "report" && state === "pending") this.#phases.add(timeMs % reportMs);
    }
    if (this.#phases.size > 1) throw new Error("the recurring effect has lost its phase");
    return jobs.find(({ argument }) => argument === misdeed);
  }
}
