/**
 * Clerks make bursts of calls without awaiting them, while leaders fail, connections break, disks are slow and a shard
 * moves. The calls of each Clerk on a key must take effect in the order in which they were made (`history.ts`). Without
 * faults, none may fail.
 *
 * @module
 */
import type { ClerkError } from "../../../kv/mod.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Violation } from "../checks/violation.ts";
import { type AnyClerk, QueueStore } from "../queues/store.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { Burst, callKinds } from "./burst.ts";
import { problemOf } from "./history.ts";

/** Seeds take these in turn. */
const conditions = ["failovers", "overload", "calm", "failovers and overload"] as const;

const burstsPerClerk = 6;

/** Long enough for any fault to end, in milliseconds. */
const longTimeoutMs = 120_000;

/** The node that one Clerk of a plain store lives in. It is never killed, because that Clerk would die with it. */
const host = "n1";

class Order implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly names = ["n1", "n2", "n3"];
  answered = 0;
  readonly #random: SeededRandom;
  readonly #store: QueueStore;
  readonly #hasFailovers: boolean;
  readonly #isOverloaded: boolean;
  #isOver = false;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    this.simulation = new Simulation({ seed: `order ${seed} ${isSharded}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#store = new QueueStore(this.simulation, 3, isSharded);
    const condition = conditions[seed % conditions.length] ?? "calm";
    this.#hasFailovers = condition.includes("failovers");
    this.#isOverloaded = condition.includes("overload");
  }

  get #isCalm(): boolean {
    return !this.#hasFailovers && !this.#isOverloaded;
  }

  async live(): Promise<void> {
    const store = this.#store;
    await store.start();
    for (const name of this.#isOverloaded ? this.names : []) {
      const { disk } = this.simulation.process(name);
      disk.profile = { ...disk.profile, sync: { minMs: 20, maxMs: 150 } };
    }
    const clerks = [store.clerk("client"), store.embeddable(host)?.clerk() ?? store.clerk("second client")];
    const bursts = Promise.all(clerks.map((clerk, at) => this.#call(clerk, `c${at}`))).finally(() => {
      this.#isOver = true;
    });
    await Promise.all([bursts, this.#hasFailovers && this.#injectFaults(), store.isSharded && this.#moveShard()]);
  }

  async #call(clerk: AnyClerk, name: string): Promise<void> {
    const random = this.#random.stream(name);
    for (let round = 0; round < burstsPerClerk; round++) {
      const burst = new Burst({
        clerk,
        random,
        prefix: `${name}/${round}/`,
        timeoutsMs: this.#isCalm ? [longTimeoutMs] : random.pick([[10_000], [10_000, 10_000, 1_000, 200]]),
        mayLag: !this.#isCalm,
        onFailure: (error) => this.#failed(error),
      });
      // Few kinds reach the paths on which such calls share a batch.
      const kinds = random.chance(0.5) ? callKinds : random.shuffle(callKinds).slice(0, 5);
      const maxPauseMs = random.pick([0, 2, 30, 200]);
      for (let left = random.pick([8, 25, this.#isOverloaded ? 80 : 40]); left > 0; left--) {
        burst.call(random.pick(kinds));
        // The next call comes in the same turn, after the batch has left, or while it is being retried.
        if (random.chance(0.2)) await Promise.resolve();
        else if (random.chance(0.3)) await this.simulation.sleep(random.between(0, maxPauseMs));
      }
      burst.call("getMany", longTimeoutMs);
      await this.#check(burst, `${name}, burst ${round}`);
      await this.simulation.sleep(random.between(0, 300));
    }
  }

  async #check(burst: Burst, name: string): Promise<void> {
    const calls = await Promise.all(burst.calls);
    const problem = problemOf(calls);
    if (problem !== null) throw new Violation("call-order", `${name}: ${problem}`);
    const counts = burst.counts.flat();
    if (counts.some((count, at) => count < (counts[at - 1] ?? 0))) {
      throw new Violation("call-order", `${name}: successive calls found the counter at ${counts.join(", ")}`);
    }
    if (calls.at(-1)?.outcome !== "done") throw new Violation("liveness", `${name}: its last read has failed`);
    this.answered += calls.filter(({ outcome }) => outcome === "done").length;
    this.counters.add("burst of calls in order");
  }

  #failed(error: ClerkError): void {
    const isExpected = !this.#isCalm && ["timeout", "overloaded", "unknown"].includes(error.code);
    const problem = `a call has failed with ${error.code}: ${error.message}`;
    if (!isExpected) this.simulation.scheduler.fail(new Violation("liveness", problem));
    if (error.code === "overloaded") this.counters.add("call of a burst refused as overloaded");
    if (error.code === "unknown") this.counters.add("write of unknown outcome");
  }

  async #injectFaults(): Promise<void> {
    const { simulation } = this;
    const { network } = simulation;
    const { cluster } = this.#store;
    const random = this.#random.stream("faults");
    while (!this.#isOver) {
      await simulation.sleep(random.between(20, 1_000));
      const { leader } = this.#store;
      const process = simulation.process(leader);
      const fault = random.pick(["kill", "pause", "lose replies"] as const);
      const lasting = (): Promise<void> => simulation.sleep(random.between(100, 2_500));
      if (fault === "kill" && leader !== host) {
        cluster.kill(leader);
        await lasting();
        await cluster.start(leader);
      } else if (fault === "lose replies") {
        network.block(leader, "client");
        await lasting();
        network.unblock(leader, "client");
      } else {
        process.pause();
        await lasting();
        process.resume();
      }
    }
  }

  async #moveShard(): Promise<void> {
    const random = this.#random.stream("moves");
    while (!this.#isOver) {
      await this.simulation.sleep(random.between(50, 2_000));
      await this.#store.move();
    }
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runOrder(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  const scenario = new Order(seed, options, isSharded);
  using _tiny = shrinkThresholds(scenario.simulation.random.stream("thresholds"), seed % 3 === 0 ? 0 : 0.5);
  return await runScenario(seed, options, scenario);
}
