/**
 * The scenario "generations". An operator replaces a store again and again: with a restore of any of its backups so far,
 * or with a recovery. All clocks are right. Each generation must issue higher fencing tokens, key versions and indexes
 * than all before it; see `raft/rsm/service/sequence.ts`.
 *
 * @module
 */
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { PlainStore, type ReplaceableStore, type Restore, ShardedStore } from "./stores.ts";

const replacements = 5;

class Generations implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  answered = 0;
  readonly #random: SeededRandom;
  readonly #store: ReplaceableStore;
  readonly #backups: { readonly generation: number; readonly restore: Restore }[] = [];
  /** The highest number of each kind so far. */
  readonly #highest = new Map<string, number>();
  #generation = 0;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    const simulation = new Simulation({ seed: `generations ${seed} ${isSharded}`, record });
    this.simulation = simulation;
    this.#random = simulation.random.stream("plan");
    const maxRaftState = this.#random.pick([500, 1_000_000]);
    this.#store = isSharded
      ? new ShardedStore(simulation, maxRaftState, this.#random.pick([1, 3]))
      : new PlainStore(simulation, maxRaftState);
  }

  get names(): readonly string[] {
    return this.#store.names;
  }

  async live(): Promise<void> {
    await this.#store.start();
    for (;; this.#generation++) {
      // A backup may come before the first command of its generation.
      if (this.#generation === 0 || this.#random.chance(0.3)) await this.#save();
      await this.#issueNumbers();
      if (this.#generation === replacements) return;
      await this.#save();
      await this.#issueNumbers();
      await this.#replace();
    }
  }

  async #save(): Promise<void> {
    // The new group of a recovery answers no backup until the controller has registered it.
    await using clerk = this.#store.clerk();
    await clerk.get("key");
    this.#backups.push({ generation: this.#generation, restore: await this.#store.save() });
  }

  async #replace(): Promise<void> {
    if (this.#random.chance(0.25)) {
      this.counters.add("cluster recovered from a directory");
      return await this.#store.recover();
    }
    const { generation, restore } = this.#random.pick(this.#backups);
    if (generation < this.#generation) this.counters.add("backup of an earlier generation restored");
    await restore();
  }

  async #issueNumbers(): Promise<void> {
    await using clerk = this.#store.clerk();
    const lock = await clerk.lock("lock");
    this.#check("fencing token", lock.token);
    await lock.release();
    await clerk.put("key", "value");
    this.#check("key version", (await clerk.getWithVersion("key")).version);
    this.#check("index", (await clerk.range()).index);
  }

  #check(kind: string, number: number): void {
    const highest = this.#highest.get(kind) ?? 0;
    if (!(number > highest)) {
      throw new Violation("clusters", `generation ${this.#generation} issues the ${kind} ${number}, after ${highest}`);
    }
    this.#highest.set(kind, number);
    this.answered++;
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export function runGenerations(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  return runScenario(seed, options, new Generations(seed, options, isSharded));
}
