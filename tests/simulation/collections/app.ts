/**
 * The instances of an app, which are killed and return with other declarations.
 *
 * @module
 */
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { keyPrefix } from "../queues/checks.ts";
import type { AnyClerk, QueueStore } from "../queues/store.ts";
import type { Counters } from "../reports/counters.ts";
import { definitions, drawDeclaration } from "./draws.ts";
import { History, markKey } from "./history.ts";
import { Instance } from "./instance.ts";
import { Jobs } from "./jobs.ts";
import { checkHistory } from "./oracle.ts";
import { type Definition, isSameIndex } from "./records.ts";
import { Seats } from "./seats.ts";
import { demand, isBuilding, isSettled, States } from "./states.ts";

const instanceNames = ["a1", "a2", "a3", "a4"];

/** Durations in milliseconds. */
const maxThinkMs = 300;
const maxLifeMs = 3_000;
const maxBuildWaitMs = 1_000;
const drainLimitMs = 300_000;

export class App {
  readonly history = new History();
  readonly states: States;
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #store: QueueStore;
  readonly #random: SeededRandom;
  readonly #jobs: Jobs;
  readonly #seats = new Seats();
  readonly #running = new Map<string, Instance>();
  #isStopping = false;

  constructor(simulation: Simulation, counters: Counters, store: QueueStore) {
    this.states = new States(this.history, counters);
    this.#simulation = simulation;
    this.#counters = counters;
    this.#store = store;
    this.#random = simulation.random.stream("app");
    this.#jobs = new Jobs((error) => simulation.scheduler.fail(error));
  }

  /** Runs and replaces instances until `faults` has ended, and then kills them, during a build if there is one. */
  async runDuring(faults: () => Promise<unknown>): Promise<void> {
    await this.#store.clerk("auditor").put(markKey, "");
    for (const name of instanceNames) this.#start(name);
    await Promise.all([faults().then(() => this.#isStopping = true), this.#replaceInstances()]);
    await this.nextBuild();
    for (const name of instanceNames) this.#simulation.process(name).kill();
    if (isBuilding(this.states.last)) this.#counters.add("build finished without a client");
    await this.#until("a build or a sweep does not end", () => isSettled(this.states.last));
  }

  /** Resolves with an index that is in the middle of its build; null if none is for a while. */
  nextBuild(): Promise<Definition | null> {
    return Promise.race([this.states.nextBuild(), this.#simulation.sleep(maxBuildWaitMs).then(() => null)]);
  }

  /** Starts to build most indexes at once, which takes long enough for a snapshot or a move. */
  async deploy(): Promise<void> {
    const deployer = this.#instance("a1", definitions.filter(({ unique }) => !unique), this.#store.clerk("a1"));
    deployer.sync({}).catch((error) => this.#simulation.scheduler.fail(error));
    await this.nextBuild();
  }

  /** Runs the remaining jobs, lists all records by each index, prunes them all, and checks the run. */
  async audit(): Promise<void> {
    const clerk = this.#store.clerk("auditor");
    const bare = this.#instance("auditor", [], clerk);
    this.#jobs.work(bare, clerk);
    await this.#until("the jobs do not end", async () => await clerk.count({ prefix: `${keyPrefix}jobs/` }) === 0);

    const declared = definitions.filter(({ unique }) => !unique);
    const auditor = this.#instance("auditor", declared, clerk);
    const calls = [await auditor.sync({})];
    for (const index of [null, ...declared]) {
      const query = { equals: index?.fields[0] === "tags[]" ? ["a"] : [], limit: 100 };
      calls.push(await auditor.pages({ kind: "list", index, query }));
    }
    calls.push(await bare.sync({ prune: true }));

    const committed = checkHistory(this.history, this.states, this.#counters);
    for (const { input, error } of calls) demand(error === undefined, "a call has failed without faults", input, error);
    const { last } = this.states;
    demand(isSettled(last) && last.indexes.length === 0, "a prune has left entries", [...last.keys.keys()]);
    await this.#jobs.check(clerk, committed, this.#counters);
    await this.#seats.check(clerk, this.#counters);
  }

  async #until(problem: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
    const simulation = this.#simulation;
    const deadlineMs = simulation.nowMs + drainLimitMs;
    do {
      if (simulation.nowMs > deadlineMs) throw new Violation("liveness", problem);
      await simulation.sleep(1_000);
    } while (!await isDone());
  }

  async #replaceInstances(): Promise<void> {
    const random = this.#random;
    while (!this.#isStopping) {
      await this.#simulation.sleep(random.between(0, maxLifeMs));
      const index = random.chance(0.5) ? await this.nextBuild() : null;
      const builder = [...this.#running.values()].find(({ declared }) =>
        index !== null && declared.some((one) => isSameIndex(one, index))
      );
      if (builder !== undefined) this.#counters.add("instance killed during its build");
      const name = builder?.name ?? random.pick(instanceNames);
      this.#simulation.process(name).kill({ kind: random.pick(["process", "power"] as const) });
      this.#start(name);
    }
  }

  #instance(name: string, declared: readonly Definition[], clerk: AnyClerk): Instance {
    return new Instance(name, declared, clerk, this.history, this.#random);
  }

  #start(name: string): void {
    const random = this.#random;
    const clerk = this.#store.clerk(name);
    const instance = this.#instance(name, drawDeclaration(random), clerk);
    this.#running.set(name, instance);
    const extras = this.#jobs.work(instance, clerk);
    const callUntilKilled = async (): Promise<never> => {
      for (;;) {
        await sleep(clerk.clock, random.between(0, maxThinkMs));
        await instance.act(extras);
      }
    };
    // Builds are short, so random writes would seldom meet one.
    const writeDuringBuilds = async (): Promise<never> => {
      for (;;) {
        await this.states.nextBuild();
        await sleep(clerk.clock, random.between(0, 10));
        if (random.chance(0.1)) await instance.writePlain(clerk);
      }
    };
    Promise.all([
      callUntilKilled(),
      callUntilKilled(),
      writeDuringBuilds(),
      this.#seats.rushUntilKilled(instance.clerk),
    ])
      .catch((error) => this.#simulation.scheduler.fail(error));
  }
}
