/**
 * The scenario "suspends". All machines of a store sleep for up to a day: their wall clocks go on, and their monotonic
 * clocks do not. They wake at different moments, and one may stay asleep. At other times, the wall clock of a single node
 * jumps as far, which looks the same to that node. Right after either, clients write and read keys with TTLs.
 *
 * @module
 */
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { type AnyClerk, QueueStore } from "../queues/store.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { TtlChecker } from "./ttl_checker.ts";

const jumpsMs = [10_000, 3_600_000, 86_400_000];
const ttlsMs = [8_000, 600_000, 7_200_000, 3 * 86_400_000];
const episodes = 3;

/** In milliseconds. It covers an election, and the time in which the nodes read each other's clocks again. */
const settleMs = 2_500;

class Suspends implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #random: SeededRandom;
  readonly #store: QueueStore;
  readonly #checker = new TtlChecker(() => this.simulation.nowMs + this.#sleptMs);
  #sleptMs = 0;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean) {
    this.simulation = new Simulation({ seed: `suspends ${seed} ${isSharded}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#store = new QueueStore(this.simulation, this.#random.pick([1, 2, 3, 3, 3, 5]), isSharded);
  }

  get names(): readonly string[] {
    return this.#store.cluster.ids;
  }

  get answered(): number {
    return this.#checker.answered;
  }

  async live(): Promise<void> {
    const random = this.#random;
    await this.#store.start();
    await using clerk = this.#store.clerk("client");
    for (let episode = 0; episode < episodes; episode++) {
      for (const ttlMs of ttlsMs) await this.#checker.put(clerk, ttlMs);
      await this.simulation.sleep(settleMs);
      // With fewer nodes, one wrong clock is not outvoted.
      if (this.names.length >= 3 && random.chance(0.4)) await this.#jumpOneClock(clerk);
      else await this.#suspendAll(clerk);
      await this.simulation.sleep(settleMs);
      await Promise.all(this.#checker.keys.map((key) => this.#checker.get(clerk, key)));
    }
  }

  async #suspendAll(clerk: AnyClerk): Promise<void> {
    const { simulation } = this;
    const random = this.#random;
    const processes = [...this.#store.cluster.servers.keys()].map((name) => simulation.process(name));
    const straggler = this.names.length >= 3 && random.chance(0.3) ? random.pick(this.names) : null;
    const inFlight = this.#checker.put(clerk, random.pick(ttlsMs));
    await simulation.sleep(random.between(0, 10));
    for (const process of processes) process.pause();
    const byMs = random.pick(jumpsMs);
    this.#sleptMs += byMs;
    for (const process of processes) process.time.jumpWall(byMs);
    const maxDelayMs = random.pick([0, 50, 1_000]);
    for (const process of processes.filter(({ name }) => name !== straggler)) {
      simulation.scheduler.after(random.between(0, maxDelayMs), () => process.resume());
    }
    this.counters.add("whole cluster suspended");
    await Promise.all([inFlight, this.#call(clerk)]);
    if (straggler !== null) simulation.process(straggler).resume();
  }

  async #jumpOneClock(clerk: AnyClerk): Promise<void> {
    const random = this.#random;
    const { time } = this.simulation.process(random.chance(0.6) ? this.#store.leader : random.pick(this.names));
    const byMs = random.pick(jumpsMs) * random.pick([1, 1, -1]);
    time.jumpWall(byMs);
    this.counters.add("wall clock jump");
    await this.#call(clerk);
    await this.simulation.sleep(settleMs);
    time.jumpWall(-byMs);
  }

  /** Reads all keys, and writes new ones, in a random order. */
  async #call(clerk: AnyClerk): Promise<void> {
    const checker = this.#checker;
    const calls = [
      ...checker.keys.flatMap((key) => [() => checker.get(clerk, key), () => checker.get(clerk, key, "stale")]),
      ...ttlsMs.map((ttlMs) => () => checker.put(clerk, ttlMs)),
    ];
    await Promise.all(calls.map((call) => this.simulation.sleep(this.#random.pick([0, 0, 5, 400])).then(call)));
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export function runSuspends(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  return runScenario(seed, options, new Suspends(seed, options, isSharded));
}
