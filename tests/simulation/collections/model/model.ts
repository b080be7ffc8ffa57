/**
 * The model test of collections: the app of the scenario "collections" on a `MapStore`, whose writes are lost, lose their
 * answers, or arrive after their caller has given up or died.
 *
 * @module
 */
import { ClerkError, type KeyCalls } from "../../../../kv/mod.ts";
import { Lifetime } from "../../../../kv/client/lifetime.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { type SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { Counters } from "../../reports/counters.ts";
import type { SeedReport } from "../../reports/seed_report.ts";
import { runScenario, type Scenario } from "../../scenario.ts";
import { App } from "../app.ts";
import { MapStore } from "./map_store.ts";

const methods = ["getWithVersion", "getMany", "range", "count", "list", "deletePrefix", "transaction"] as const;

/** The share of writes whose outcome is unknown. */
const unknownShare = 0.04;

/** Durations in milliseconds. */
const faultsMs = 20_000;
const maxLatencyMs = 5;
const maxLateMs = 1_000;

class Model implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly names = [];
  readonly #random: SeededRandom;
  readonly #store = new MapStore();
  readonly #app: App<KeyCalls>;
  #hasHealed = false;

  constructor(seed: number) {
    this.simulation = new Simulation({ seed: `model of collections ${seed}` });
    this.#random = this.simulation.random.stream("store");
    this.#app = new App(this.simulation, this.counters, { connect: (machine) => this.#connect(machine) });
  }

  get answered(): number {
    return this.#app.history.operations.filter(({ endedAt }) => endedAt < Infinity).length;
  }

  async live(): Promise<void> {
    await this.#app.runDuring(this.simulation.sleep(faultsMs));
    this.#hasHealed = true;
    await this.simulation.sleep(maxLateMs);
    await this.#app.audit();
  }

  #connect(machine: string): KeyCalls {
    const { clock, random } = this.simulation.process(machine).start();
    const request = async (method: typeof methods[number], argument: never): Promise<unknown> => {
      const execute = (): unknown => this.#store[method](argument);
      const isWrite = method === "transaction" || method === "deletePrefix";
      const isUnknown = isWrite && !this.#hasHealed && this.#random.chance(unknownShare);
      const answer = isUnknown ? this.#executePerhaps(execute) : execute();
      // The timers of a killed process never fire.
      await sleep(clock, this.#random.between(0, maxLatencyMs));
      if (isUnknown) throw new ClerkError("unknown", "planned");
      return answer;
    };
    const calls = methods.map((method) => [method, (argument: never) => request(method, argument)]);
    return { clock, random, lifetime: new Lifetime(), ...Object.fromEntries(calls) };
  }

  #executePerhaps(execute: () => unknown): void {
    const arrival = this.#random.pick(["now", "late", "never"] as const);
    if (arrival === "now") execute();
    if (arrival === "late") this.simulation.clock.after(this.#random.between(0, maxLateMs), execute);
  }
}

/** Runs a seed. Failures of the library are reported, not thrown. */
export function runModel(seed: number): Promise<SeedReport> {
  return runScenario(seed, {}, new Model(seed));
}

/** The gate runs the seeds from 1 to this one. */
export const gateSeeds = 20;

export const modelProgram = "tests/simulation/collections/model/main.ts";
export const replayCommand = (seed: number): string => `deno run -A ${modelProgram} ${seed}`;
