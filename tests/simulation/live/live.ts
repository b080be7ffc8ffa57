/**
 * The scenario "live". Instances follow live queries while they write in every way. Meanwhile leaders fail, instances are
 * cut off until their watches are compacted, records expire, and the shard moves. `result_checker.ts` checks each result.
 *
 * @module
 */
import { overrideThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { nodeKey } from "../../support/node_key.ts";
import { collectionName, History, markKey } from "../collections/history.ts";
import { leaderFaults } from "../collections/leader_faults.ts";
import { States } from "../collections/states.ts";
import { QueueStore } from "../queues/store.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { App, type Run } from "./app.ts";

const appNames = ["a1", "a2"];
const readersPerApp = 3;

/** In milliseconds. It covers the last TTL, and the time that a watch needs to notice a silent server. */
const settleMs = 20_000;

/** The model does not know the size of a page. */
const shrunkThresholds = /^(kv(?!FoundPage)|collection|shardCopies)/;

class Live implements Scenario, Run {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly history = new History();
  readonly states = new States(this.history, this.counters);
  readonly random: SeededRandom;
  hasHealed = false;
  readonly #store: QueueStore;
  readonly #isTiny: boolean;
  readonly #hasTokens: boolean;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    this.simulation = new Simulation({ seed: `live ${seed} ${isSharded}`, record });
    this.random = this.simulation.random.stream("plan");
    this.#isTiny = seed % 3 !== 2;
    this.#hasTokens = seed % 2 === 1;
    this.#store = new QueueStore(this.simulation, 3, isSharded, {
      ...this.#isTiny && { maxRaftState: 6_000 },
      ...this.#hasTokens && { nodeKey },
    });
  }

  get names(): readonly string[] {
    return this.#store.cluster.ids;
  }

  get answered(): number {
    return this.history.operations.filter(({ endedAt }) => endedAt < Infinity).length;
  }

  async live(): Promise<void> {
    const { simulation } = this;
    const store = this.#store;
    await store.start();
    const token = this.#hasTokens ? await store.tokenFor("app", collectionName) : undefined;
    await store.clerk("auditor", token).put(markKey, "");
    const apps = appNames.map((name) => new App(name, store.clerk(name, token), this));
    for (const app of apps) {
      for (let count = 0; count < readersPerApp; count++) {
        app.follow().catch((error) => simulation.scheduler.fail(error));
      }
    }
    await Promise.all([...apps.map((app) => app.work()), this.#injectFaults(), store.isSharded && this.#moveShard()]);
    await simulation.sleep(settleMs);
    for (const checker of apps.flatMap((app) => [...app.checkers.keys()])) {
      if (!checker.isCurrent) throw checker.violation("is not current after the cluster has healed");
    }
    if (this.#hasTokens) this.counters.add("live query read with a token");
  }

  /** Shrinks thresholds and watches the machines, until the result is disposed of. */
  instrument(): Disposable {
    const stack = new DisposableStack();
    stack.use(overrideThresholds((name, { tiny }) => {
      if (!this.#isTiny || !shrunkThresholds.test(name)) return undefined;
      // The tiny archive would hold most of a run.
      if (name === "kvWatches.archiveBytes") return 1_024;
      return name.startsWith("kvWatches.history") ? 16 * tiny : tiny;
    }));
    stack.use(this.states.watch((error) => this.simulation.scheduler.fail(error)));
    return stack;
  }

  async #injectFaults(): Promise<void> {
    const { simulation, random } = this;
    const [fault, nextFault] = random.shuffle(leaderFaults(simulation, this.#store, random));
    const cutOffApp = (): () => void => {
      const name = random.pick(appNames);
      simulation.network.disconnect(name, random.pick(["drop", "hold"] as const));
      return () => simulation.network.reconnect(name);
    };
    for (const inject of random.shuffle([fault!, nextFault!, cutOffApp])) {
      await simulation.sleep(random.between(1_500, 3_000));
      const end = inject(this.#store.leader);
      await simulation.sleep(random.pick([100, 1_000, 3_000]));
      await end();
    }
    await simulation.sleep(random.between(0, 2_000));
    this.hasHealed = true;
  }

  async #moveShard(): Promise<void> {
    while (!this.hasHealed) {
      await this.simulation.sleep(this.random.between(1_000, 5_000));
      await this.#store.move();
    }
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runLive(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  const scenario = new Live(seed, options, isSharded);
  using _instruments = scenario.instrument();
  return await runScenario(seed, options, scenario);
}
