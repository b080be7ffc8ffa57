/**
 * Bounds the time of each step in syncs and round trips, under a load that never stops.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Ledger } from "../checks/ledger.ts";
import { Violation, violationOf } from "../checks/violation.ts";
import type { SlowPlan } from "./plan.ts";

/** What each step may cost. A step gets as many round trips as syncs. */
const maxSyncs = {
  "bootstrap": 40,
  "a write": 6,
  "a failover": 14,
  "a transfer of leadership": 12,
  "a restart of all nodes": 24,
  "the replacement of a disk": 50,
  "the addition of a member": 50,
  "the removal of a member": 20,
  "a repair": 40,
  "a restart": 24,
  "a shard move": 80,
} as const;

/** The time for everything that waits for no disk: timeouts that detect a failure, and pauses between retries. */
const fixedMs = 3_000;

export type Step = keyof typeof maxSyncs;

export class Progress {
  readonly #simulation: Simulation;
  readonly #plan: SlowPlan;

  constructor(simulation: Simulation, plan: SlowPlan) {
    this.#simulation = simulation;
    this.#plan = plan;
  }

  /** Throws a violation unless `work` ends within the bound of `step`. */
  async within<Result>(step: Step, work: Promise<Result>): Promise<Result> {
    const { syncMs, roundTripMs } = this.#plan;
    const limitMs = fixedMs + maxSyncs[step] * (syncMs + roundTripMs);
    const late = Symbol("late");
    const result = await Promise.race([work, this.#simulation.sleep(limitMs).then(() => late)]).catch((error) => {
      throw this.violation(`${step} failed: ${error}`);
    });
    if (result === late) throw this.violation(`${step} took over ${maxSyncs[step]} syncs (${limitMs} ms)`);
    return result as Result;
  }

  /** Resolves when `condition` holds. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await this.#simulation.sleep(50);
  }

  violation(message: string): Violation {
    return new Violation("liveness", `${message}; ${JSON.stringify(this.#plan)}`);
  }
}

/** Appends `value` to `key`. Rejects with a `ClerkError`, `NotDoneError` or `UnknownOutcomeError`. */
export type Append = (key: string, value: string) => Promise<unknown>;

/** Writers that keep every disk busy. Each has a key of its own. */
export class Load {
  /** The number of acknowledged writes. */
  answered = 0;
  /** The errors of the writes that have failed. */
  readonly failures: string[] = [];
  readonly #simulation: Simulation;
  readonly #ledger = new Ledger();
  #writers: Promise<void>[] = [];
  #isStopped = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  start(keys: readonly string[], append: Append): void {
    this.#writers = keys.map((key) =>
      this.#write(key, append).catch((error) => this.#simulation.scheduler.fail(violationOf(error)))
    );
  }

  /** Stops the writers, and checks that each acknowledged write took effect once. */
  async audit(read: (key: string) => Promise<string>): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#writers);
    for (const key of this.#ledger.keys) {
      const problem = this.#ledger.problemOf(key, await read(key), this.#ledger.ended);
      if (problem !== null) throw new Violation("acknowledged-writes", problem);
    }
  }

  async #write(key: string, append: Append): Promise<void> {
    const ledger = this.#ledger;
    const random = this.#simulation.random.stream(`writer ${key}`);
    while (!this.#isStopped) {
      const token = ledger.begin(key, "append");
      try {
        await append(key, ledger.value(token, 20));
        ledger.end(token, "done");
        this.answered++;
      } catch (error) {
        ledger.end(token, "unknown");
        this.failures.push(String(error));
      }
      await this.#simulation.sleep(random.between(50, 400));
    }
  }
}
