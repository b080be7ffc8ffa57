/**
 * The crossings scenario: features that other scenarios test alone meet in one store (see `plan.ts`). A run has a few
 * rounds. In each, clients work through an outage or a disaster while shards move, and then pause for the checks.
 *
 * | what must hold | checked in |
 * |---|---|
 * | a cluster or group with a majority that could serve does serve | `outages.ts` |
 * | fencing tokens increase across recoveries, and later acknowledged writes take effect once | `writers.ts` |
 * | every watch arrives at the store's state | `watchers.ts` |
 * | the voters serve whatever the non-voters do, and none gets a vote unasked | `non_voters.ts` |
 * | a handle can be ended at any moment | `handles.ts` |
 * | an idle client sends a bounded number of requests; the replicas are equal | here |
 *
 * @module
 */
import { clerkWatchWaitMs } from "../../../kv/limits.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Violation } from "../checks/violation.ts";
import { continueFrom, copyDirectories } from "./disasters.ts";
import { useHandle } from "./handles.ts";
import { NonVoters } from "./non_voters.ts";
import { Outages } from "./outages.ts";
import { drawCrossings } from "./plan.ts";
import { fill, free } from "./quota.ts";
import { type AnyClerk, shardCount, Store } from "./store.ts";
import { Watchers } from "./watchers.ts";
import { Writers } from "./writers.ts";

/** The machines of the clients that write. The first also has the lasting watches. */
const machines = ["ann", "bob"] as const;

/** How long idle clients are observed, in milliseconds. Every open watch polls in that time. */
const idleMs = clerkWatchWaitMs + 1_000;

/** The requests that an idle client may send in that time for each watch. Without a watch, it may send none. */
const idleRequestsPerWatch = 4 * shardCount;

/** When a client counts as idle. The answer to an abandoned long poll still makes it refresh its list of members. */
const idleAfterMs = clerkWatchWaitMs + 2_000;

class Crossings implements Scenario, Disposable {
  readonly simulation: Simulation;
  readonly #store: Store;
  readonly #random: SeededRandom;
  readonly #outages: Outages;
  readonly #nonVoters: NonVoters;
  readonly #writers: Writers;
  readonly #watchers: Watchers;
  readonly #clerks = new Map<string, AnyClerk>();

  constructor(seed: number, { record = false, hasNonVoters = false }: RunOptions, requiresShards: boolean) {
    this.simulation = new Simulation({ seed: `${requiresShards ? "shard " : ""}crossings ${seed}`, record });
    this.#random = this.simulation.random.stream("rounds");
    const plan = drawCrossings(this.simulation.random.stream("plan"), hasNonVoters);
    this.#store = new Store(this.simulation, { ...plan, isSharded: plan.isSharded || requiresShards });
    this.#outages = new Outages(this.#store);
    this.#nonVoters = new NonVoters(this.#store);
    this.#writers = new Writers(this.#store);
    this.#watchers = new Watchers(this.#store);
  }

  get counters(): Counters {
    return this.#store.counters;
  }

  get names(): readonly string[] {
    return this.#store.nodes;
  }

  get answered(): number {
    return this.#writers.answered;
  }

  [Symbol.dispose](): void {
    this.#outages[Symbol.dispose]();
  }

  async live(): Promise<void> {
    const store = this.#store;
    const { plan } = store;
    store.note(JSON.stringify(plan));
    await store.within("the creation of the store", store.create());
    this.#nonVoters.watch();
    await this.#nonVoters.settle();
    await this.#openWatches();
    if (this.#random.chance(0.3)) await this.#checkIdleClients();
    await this.#check();
    const outage = (): Promise<void> => this.#round(() => this.#nonVoters.disturbDuring(() => this.#outages.run()));
    const rounds = [outage, plan.hasDisasters ? () => this.#disaster() : outage];
    for (const round of this.#random.shuffle(rounds)) {
      const isFull = plan.fills !== "nothing" && this.#random.chance(0.6);
      if (isFull) await store.within("filling the store", fill(store, this.#clerk("auditor")));
      await round();
      if (isFull) await store.within("freeing space", free(this.#clerk("auditor")));
    }
    await this.#nonVoters.promote();
    await this.#checkIdleClients();
  }

  #clerk(machine: string): AnyClerk {
    const clerk = this.#clerks.get(machine) ?? this.#store.clerk(machine);
    this.#clerks.set(machine, clerk);
    return clerk;
  }

  #openWatches(): Promise<void> {
    return this.#store.within("the start of the watches", this.#watchers.open(this.#clerk(machines[0])));
  }

  /** Lets the clients work before, during and after a disturbance, and then runs the checks. */
  async #round(disturb: () => Promise<void>): Promise<void> {
    const store = this.#store;
    const random = this.#random;
    let isOver = false;
    const repeat = async (action: () => Promise<void>): Promise<void> => {
      while (!isOver) {
        await action();
        await this.simulation.sleep(random.between(0, 400));
      }
    };
    const loops = machines.flatMap((machine) => [
      repeat(() => this.#writers.write(this.#clerk(machine))),
      ...store.plan.closesHandles ? [repeat(() => useHandle(store, machine, this.#clerk(machine), random))] : [],
    ]);
    const working = store.spawn(Promise.all(loops));
    await this.simulation.sleep(random.between(0, 1_500));
    const moving = store.spawn(this.#moveShards());
    // Without the controller, a client could not find a shard that has just moved.
    if (store.plan.losesController) await this.#finishMoves(moving);
    await this.simulation.sleep(random.between(0, 500));
    await disturb();
    await this.#nonVoters.settle();
    await this.#finishMoves(moving);
    await this.simulation.sleep(1_500);
    isOver = true;
    await store.within("the clients' last calls and handles", working);
    await this.#check();
  }

  /** All copies are of one age, because tokens may decrease if a copy has missed more than one recovery. */
  async #disaster(): Promise<void> {
    const store = this.#store;
    const random = this.#random;
    const copies = copyDirectories(store);
    const recover = async (): Promise<void> => {
      for (const node of this.names) store.cluster.kill(node);
      this.#writers.acceptLoss();
      const copy = random.pick(copies);
      this.#nonVoters.expectRecovery(copy.node);
      await store.within("the recovery", continueFrom(store, copy, random));
    };
    const repeats = random.pick([0, 1, 1, 2]);
    await this.#round(recover);
    for (let repeat = 0; repeat < repeats; repeat++) {
      // The next cluster does not descend from the last. A `ShardClerk` stays with its store, whose controller has
      // survived. A `Clerk` would fail with "replaced", which `rebuilds/` checks.
      if (store.plan.isSharded) await this.#round(recover);
      else await this.#restartClientsAfter(recover);
    }
  }

  /** Stops the clients for a disturbance, and lets new ones work after it. */
  async #restartClientsAfter(disturb: () => Promise<void>): Promise<void> {
    await this.#store.within("the end of the watches", this.#watchers.close());
    for (const clerk of this.#clerks.values()) await clerk.close();
    this.#clerks.clear();
    await this.#outages.closeClient();
    await disturb();
    await this.#openWatches();
    await this.#round(() => Promise.resolve());
  }

  async #moveShards(): Promise<void> {
    if (!this.#store.plan.isSharded || this.#random.chance(0.3)) return;
    for (let shard = 1; shard < shardCount; shard++) await this.#store.move(shard, this.#random.pick([1, 2]));
  }

  async #finishMoves(moving: Promise<unknown>): Promise<void> {
    await this.#store.within("the moves of shards", moving);
    await this.#outages.expectService("without any fault");
  }

  async #check(): Promise<void> {
    const store = this.#store;
    const auditor = this.#clerk("auditor");
    await store.within("a read of the written keys", this.#writers.check(auditor));
    await this.#watchers.check(auditor);
    await store.eventually("convergence", () => {
      const statuses = this.names.map((node) => store.cluster.server(node).status());
      const states = new Set(statuses.map(({ lastApplied, hash }) => `hash ${hash} at ${lastApplied}`));
      return states.size === 1 ? null : `the replicas differ: ${[...states].join(", ")}`;
    });
  }

  async #checkIdleClients(): Promise<void> {
    const { network } = this.simulation;
    const counts = new Map<string, number>();
    await this.simulation.sleep(idleAfterMs);
    network.intercept(({ kind, from }) => {
      if (kind === "request") counts.set(from, (counts.get(from) ?? 0) + 1);
      return null;
    });
    await this.simulation.sleep(idleMs);
    network.intercept(null);
    for (const machine of this.#clerks.keys()) {
      const watches = machine === machines[0] ? this.#watchers.size : 0;
      const limit = idleRequestsPerWatch * watches;
      const count = counts.get(machine) ?? 0;
      const finding = `the idle client ${machine} with ${watches} watches sent ${count} requests in ${idleMs} ms`;
      this.#store.note(finding);
      if (count > limit) throw new Violation("cost", `${finding}, expected at most ${limit}`);
    }
  }
}

/** Runs the crossings scenario of a seed. Failures of the system under test are returned, never thrown. */
export async function runCrossings(seed: number, options: RunOptions, requiresShards = false): Promise<SeedReport> {
  using scenario = new Crossings(seed, options, requiresShards);
  return await runScenario(seed, options, scenario);
}
