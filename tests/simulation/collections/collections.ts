/**
 * The scenario "collections". Instances with different declarations write, query, build, rebuild and prune, and their
 * transactions add and complete jobs. Meanwhile instances are killed, answers are lost, leaders fail, and the shard
 * moves. `oracle.ts` checks each commit and each call, and `jobs.ts` that each job completes once.
 *
 * @module
 */
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { keyPrefix } from "../queues/checks.ts";
import { type AnyClerk, QueueStore } from "../queues/store.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { App } from "./app.ts";
import { Instance } from "./instance.ts";
import { Jobs } from "./jobs.ts";

/** Durations in milliseconds. A call gives up before its answers return. */
const lossMs = 3_500;
const drainLimitMs = 300_000;

/** Injects a fault, and returns the function that ends it. */
type Fault = (leader: string) => () => unknown;

class Collections implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #random: SeededRandom;
  readonly #store: QueueStore;
  readonly #jobs: Jobs;
  readonly #app: App<AnyClerk>;
  #hasHealed = false;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    this.simulation = new Simulation({ seed: `collections ${seed} ${isSharded}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#store = new QueueStore(this.simulation, 3, isSharded);
    this.#jobs = new Jobs((error) => this.simulation.scheduler.fail(error));
    this.#app = new App<AnyClerk>(this.simulation, this.counters, {
      connect: (machine) => this.#store.clerk(machine),
      onStart: (instance, clerk) => this.#jobs.work(instance, clerk),
    });
  }

  get names(): readonly string[] {
    return this.#store.cluster.ids;
  }

  get answered(): number {
    return this.#app.history.operations.filter(({ endedAt }) => endedAt < Infinity).length;
  }

  async live(): Promise<void> {
    const store = this.#store;
    await store.start();
    const faults = [this.#failLeaders(), this.#loseAnswers(), store.isSharded && this.#moveShard()];
    await this.#app.runDuring(Promise.all(faults));
    const clerk = store.clerk("worker");
    await this.#drain(clerk);
    await this.#jobs.check(clerk, await this.#app.audit(), this.counters);
  }

  /** Injects each fault once, during a backfill if there is one. */
  async #failLeaders(): Promise<void> {
    const { simulation } = this;
    const random = this.#random;
    for (const fault of random.shuffle(this.#leaderFaults)) {
      await simulation.sleep(random.between(1_000, 4_000));
      if (await this.#app.nextBackfill() !== null) this.counters.add("leader lost during a build");
      await simulation.sleep(random.between(0, 10));
      const end = fault(this.#store.leader);
      await simulation.sleep(random.pick([100, 1_000, 3_000]));
      await end();
    }
    this.#hasHealed = true;
  }

  get #leaderFaults(): Fault[] {
    const { simulation } = this;
    const { cluster } = this.#store;
    const kill: Fault = (leader) => {
      cluster.kill(leader, this.#random.pick(["process", "power"] as const));
      return () => cluster.start(leader);
    };
    const pause: Fault = (leader) => {
      simulation.process(leader).pause();
      return () => simulation.process(leader).resume();
    };
    const cutOff: Fault = (leader) => {
      simulation.network.disconnect(leader, this.#random.pick(["drop", "hold"] as const));
      return () => simulation.network.reconnect(leader);
    };
    return [kill, kill, pause, cutOff];
  }

  /** From one of an instance's commits on, no node's answer reaches it. */
  async #loseAnswers(): Promise<void> {
    const { simulation } = this;
    const nodes = this.#store.isSharded ? [...this.names, "m1"] : this.names;
    while (!this.#hasHealed) {
      await simulation.sleep(this.#random.between(0, 3_000));
      const { name } = await this.#app.history.nextWrite();
      for (const node of nodes) simulation.network.block(node, name);
      await simulation.sleep(lossMs);
      for (const node of nodes) simulation.network.unblock(node, name);
    }
  }

  async #moveShard(): Promise<void> {
    while (!this.#hasHealed) {
      await this.simulation.sleep(this.#random.between(0, 6_000));
      await this.#app.nextBackfill();
      await this.#store.move();
    }
  }

  /** Runs the remaining jobs in an instance that declares no index. */
  async #drain(clerk: AnyClerk): Promise<void> {
    const { simulation } = this;
    this.#jobs.work(new Instance("worker", [], clerk, this.#app.history, this.#random), clerk);
    const deadlineMs = simulation.nowMs + drainLimitMs;
    do {
      if (simulation.nowMs > deadlineMs) throw new Violation("liveness", "the jobs do not end");
      await simulation.sleep(1_000);
    } while (await clerk.count({ prefix: `${keyPrefix}jobs/` }) > 0);
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export function runCollections(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  return runScenario(seed, options, new Collections(seed, options, isSharded));
}
