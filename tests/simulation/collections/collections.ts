/**
 * The scenario "collections". Instances with different declarations write in every way, query, build and prune, and their
 * transactions add and complete jobs. Meanwhile instances are killed, answers are lost, leaders fail, and the shard
 * moves. `states.ts` checks each replica after each command, `oracle.ts` each call, `jobs.ts` that each job completes
 * once, and `seats.ts` a cap.
 *
 * @module
 */
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { QueueStore } from "../queues/store.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { App } from "./app.ts";
import { leaderFaults } from "./leader_faults.ts";
import { isBuilding } from "./states.ts";

/** Durations in milliseconds. A call gives up before its answers return. */
const lossMs = 3_500;

/** The thresholds of the store, of collections and of shard moves. With tiny ones, a build takes a step for each record. */
const shrunkThresholds = /^(kv|collection|shardCopies)/;

class Collections implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #random: SeededRandom;
  readonly #store: QueueStore;
  readonly #app: App;
  readonly #isTiny: boolean;
  #hasHealed = false;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    this.simulation = new Simulation({ seed: `collections ${seed} ${isSharded}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#isTiny = seed % 3 !== 2;
    this.#store = new QueueStore(this.simulation, 3, isSharded, { maxRaftState: this.#isTiny ? 6_000 : undefined });
    this.#app = new App(this.simulation, this.counters, this.#store);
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
    if (!this.#isTiny) this.counters.add("collections run with normal thresholds");
    await this.#app.runDuring(() =>
      Promise.all([this.#failLeaders(), this.#loseAnswers(), store.isSharded && this.#moveShard()])
    );
    await this.#app.audit();
  }

  /** Shrinks thresholds and watches the machines, until the result is disposed of. */
  instrument(): Disposable {
    const random = this.simulation.random.stream("thresholds");
    const thresholds = overrideThresholds((name, { normal, tiny }) => {
      const isShrunk = this.#isTiny && shrunkThresholds.test(name);
      return isShrunk ? Math.min(normal, tiny * random.stream(name).pick([1, 4])) : undefined;
    });
    const watch = this.#app.states.watch((error) => this.simulation.scheduler.fail(error));
    return { [Symbol.dispose]: () => [watch, thresholds].forEach((one) => one[Symbol.dispose]()) };
  }

  /** Injects each fault once, during a build if there is one. */
  async #failLeaders(): Promise<void> {
    const { simulation } = this;
    const random = this.#random;
    for (const fault of random.shuffle(leaderFaults(simulation, this.#store, random))) {
      await simulation.sleep(random.between(500, 2_000));
      await this.#app.deploy();
      await simulation.sleep(random.between(0, 60));
      if (isBuilding(this.#app.states.last)) this.counters.add("leader lost during a build");
      const end = fault(this.#store.leader);
      await simulation.sleep(random.pick([100, 1_000, 2_000]));
      await end();
    }
    this.#hasHealed = true;
  }

  /** From one of an instance's commits on, no node's answer reaches it. */
  async #loseAnswers(): Promise<void> {
    const { simulation } = this;
    const nodes = this.#store.isSharded ? [...this.names, "m1"] : this.names;
    while (!this.#hasHealed) {
      await simulation.sleep(this.#random.between(0, 1_000));
      const name = await this.#app.history.nextWrite();
      for (const node of nodes) simulation.network.block(node, name);
      await simulation.sleep(lossMs);
      for (const node of nodes) simulation.network.unblock(node, name);
    }
  }

  async #moveShard(): Promise<void> {
    while (!this.#hasHealed) {
      await this.simulation.sleep(this.#random.between(0, 3_000));
      await Promise.all([this.#store.move(), this.#app.deploy()]);
    }
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runCollections(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  const scenario = new Collections(seed, options, isSharded);
  using _instruments = scenario.instrument();
  return await runScenario(seed, options, scenario);
}
