/**
 * The instances of an app, which are killed and return with other declarations. Both the model test and the scenario
 * run it.
 *
 * @module
 */
import type { KeyCalls } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { definitions, drawDeclaration } from "./draws.ts";
import { type Caller, History, journalKey, type Operation } from "./history.ts";
import { type Extras, Instance } from "./instance.ts";
import { checkHistory } from "./oracle.ts";
import { demand, entryPrefix } from "./states.ts";

const instanceNames = ["a1", "a2", "a3", "a4"];

/** Durations in milliseconds. */
const maxThinkMs = 100;
const maxLifeMs = 3_000;

/** What differs between the model test and the scenario. */
export interface Host<Client extends KeyCalls> {
  /** Starts the process on a machine, and returns its client. */
  connect(machine: string): Client;
  /** Starts more work in a new instance, and returns what its transactions also do. */
  onStart?(instance: Instance, clerk: Client): Extras;
}

export class App<Client extends KeyCalls> {
  readonly history = new History();
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #host: Host<Client>;
  readonly #random: SeededRandom;
  #isStopping = false;

  constructor(simulation: Simulation, counters: Counters, host: Host<Client>) {
    this.#simulation = simulation;
    this.#counters = counters;
    this.#host = host;
    this.#random = simulation.random.stream("app");
  }

  /** Runs and replaces instances until `faults` has ended, and then kills them. */
  async runDuring(faults: Promise<unknown>): Promise<void> {
    for (const name of instanceNames) this.#start(name);
    await Promise.all([faults.then(() => this.#isStopping = true), this.#replaceInstances()]);
    for (const name of instanceNames) this.#simulation.process(name).kill();
  }

  /** Resolves with an instance that is in the middle of a backfill; null if none is for a while. */
  nextBackfill(): Promise<Caller | null> {
    return Promise.race([this.history.nextBackfill(), this.#simulation.sleep(maxLifeMs).then(() => null)]);
  }

  /** Lists all records by each index, prunes them all, and checks the run. Returns the calls that have committed. */
  async audit(): Promise<ReadonlySet<Operation>> {
    const clerk = this.#host.connect("auditor");
    const declared = definitions.filter(({ unique }) => !unique);
    const auditor = new Instance("auditor", declared, clerk, this.history, this.#random);
    const calls = [await auditor.sync({})];
    for (const index of [null, ...declared]) {
      calls.push(await auditor.list(index, { equals: index?.fields[0] === "tags[]" ? ["a"] : [] }, 100));
    }
    calls.push(await new Instance("auditor", [], clerk, this.history, this.#random).sync({ prune: true }));

    const { value: journal } = await clerk.getWithVersion(journalKey);
    const committed = checkHistory(this.history, String(journal), this.#counters);
    for (const { input, error } of calls) demand(error === undefined, "a call has failed without faults", input, error);
    const left = await clerk.count({ prefix: entryPrefix });
    demand(left === 0, "a prune has left entries", left);
    return committed;
  }

  async #replaceInstances(): Promise<void> {
    const random = this.#random;
    while (!this.#isStopping) {
      await this.#simulation.sleep(random.between(0, maxLifeMs));
      const builder = random.chance(0.5) ? await this.nextBackfill() : null;
      if (builder !== null) this.#counters.add("instance killed during its build");
      const name = builder?.name ?? random.pick(instanceNames);
      this.#simulation.process(name).kill({ kind: random.pick(["process", "power"] as const) });
      this.#start(name);
    }
  }

  #start(name: string): void {
    const random = this.#random;
    const clerk = this.#host.connect(name);
    const instance = new Instance(name, drawDeclaration(random), clerk, this.history, random);
    const extras = this.#host.onStart?.(instance, clerk);
    const callUntilKilled = async (): Promise<never> => {
      for (;;) {
        await sleep(clerk.clock, random.between(0, maxThinkMs));
        await instance.act(extras);
      }
    };
    Promise.all([callUntilKilled(), callUntilKilled()]).catch((error) => this.#simulation.scheduler.fail(error));
  }
}
