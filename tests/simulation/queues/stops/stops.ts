/**
 * One, some and all instances of an app stop with `close({ graceMs, waitFor })`, while leaders are killed, and start
 * again. Each instance embeds a voter; on a sharded store, it has a `ShardClerk` on a machine of its own. Of
 * the apps with embedded voters, half have no queue, and half have one instance of the last release.
 *
 * - No attempt is lost, except as `round.ts` allows.
 * - Requests are answered, and the elected leader resigns, except as `round.ts` allows.
 * - Without a queue, an idle instance that closes alone leaves within a second.
 * - Each job completes, and its writes commit once.
 * - No lock or leadership has two holders.
 * - A close takes at most `graceMs` and two seconds. Before its deadline, it cuts no call or work short.
 *
 * @module
 */
import { electionKey } from "../../../../kv/client/locks/election.ts";
import { type SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { Violation } from "../../checks/violation.ts";
import type { Library } from "../../operator_steps/layers.ts";
import { importLastRelease } from "../../../support/last_release.ts";
import { Counters } from "../../reports/counters.ts";
import type { RunOptions, SeedReport } from "../../reports/seed_report.ts";
import { runScenario, type Scenario } from "../../scenario.ts";
import { checkLayout, checkOutcomes, keyPrefix } from "../checks.ts";
import { type AnyClerk, QueueStore } from "../store.ts";
import { Holders } from "./holders.ts";
import { type App, electionName, Instance } from "./instance.ts";
import { Jobs } from "./jobs.ts";
import { maxSkewMs, Round } from "./round.ts";

/** In milliseconds. The longest keeps an outage shorter than what is left of a lease before its renewal. */
const gracePeriodsMs = [0, 300, 1_000, 2_000];
const waitLimitMs = 60_000;

const closeCounters = { 1: "one instance closed", 2: "some instances closed", 3: "all instances closed" } as const;

/** A round: how many instances close, and what is killed meanwhile. */
interface RoundPlan {
  readonly closes: 1 | 2 | 3;
  readonly kills: "nothing" | "leader" | "majority";
  /** Whether the app is idle but for one job, which is claimed between the signals and just before the kill. */
  readonly hasLateJob?: boolean;
}

/** The kind of app. */
interface Variant {
  readonly isSharded: boolean;
  readonly hasQueue: boolean;
  /** The release that one instance runs; null if all run this code. */
  readonly older: Library | null;
}

class Stops implements Scenario, App {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly random: SeededRandom;
  readonly store: QueueStore;
  readonly jobs: Jobs;
  readonly holders = new Holders();
  readonly hasQueue: boolean;
  hasVisitors = false;
  readonly #machines: readonly string[];
  readonly #instances = new Map<string, Instance>();
  #lateJobAdded = Promise.resolve();

  constructor(seed: number, { record = false }: RunOptions, { isSharded, hasQueue, older }: Variant) {
    this.simulation = new Simulation({ seed: `stops ${seed} ${isSharded}`, record });
    this.random = this.simulation.random.stream("plan");
    this.store = new QueueStore(this.simulation, 3, isSharded);
    if (older !== null) this.store.olderServers.set(this.random.pick(this.names), older.KvServer);
    this.hasQueue = hasQueue;
    this.jobs = new Jobs(this.simulation, this.counters);
    this.#machines = isSharded ? ["w1", "w2", "w3"] : this.names;
  }

  get names(): readonly string[] {
    return this.store.cluster.ids;
  }

  get answered(): number {
    return this.jobs.histories.length;
  }

  async live(): Promise<void> {
    const { random, store } = this;
    await store.start();
    await this.#startMissing();
    const auditor = store.clerk("auditor");
    const anyKill = (): RoundPlan["kills"] => random.pick(["nothing", "leader", "leader", "majority"] as const);
    const plans: RoundPlan[] = [
      { closes: 3, kills: "nothing" },
      { closes: 3, kills: "leader", hasLateJob: this.hasQueue },
      ...([1, 2, 3] as const).map((closes) => ({ closes, kills: anyKill() })),
    ];
    for (const plan of random.shuffle(plans)) {
      await this.#until("a leader of the election", () => this.holders.of(electionName) !== undefined);
      await this.#runRound(plan, auditor);
      // The voters of the next round must not stay for the claims of a dead worker.
      await this.#drain(auditor);
    }
    await checkLayout(auditor);
    await checkOutcomes(auditor, this.jobs.histories);
  }

  async #runRound({ closes, kills, hasLateJob = false }: RoundPlan, producer: AnyClerk): Promise<void> {
    const { random, simulation } = this;
    this.hasVisitors = !hasLateJob;
    await simulation.sleep(random.between(1_000, 2_500));

    const round = new Round(this.names);
    // Without a queue, only a long grace period shows whether a voter stays.
    const needsTime = !this.hasQueue && kills === "nothing";
    const usualGraceMs = needsTime ? Math.max(...gracePeriodsMs) : random.pick(gracePeriodsMs);
    const instances = random.shuffle([...this.#instances.values()]).slice(0, closes);
    const exits = instances.map(async (instance) => {
      await simulation.sleep(random.pick([0, maxSkewMs, random.between(0, maxSkewMs)]));
      await instance.terminate(round, random.chance(0.85) ? usualGraceMs : random.pick(gracePeriodsMs));
    });
    this.counters.add(closeCounters[closes]);
    if (hasLateJob) await this.#addLateJob(producer);
    else await simulation.sleep(random.between(0, usualGraceMs + maxSkewMs));
    const isClosing = instances.some(({ machine }) => simulation.process(machine).isAlive);
    if (isClosing && kills === "leader") await this.#killLeader(round);
    if (isClosing && kills === "majority") this.#killMajority(round);
    await Promise.all(exits);

    this.hasVisitors = false;
    await simulation.sleep(random.between(0, 500));
    await this.#startMissing();
    const { token } = await producer.lockState(electionKey(electionName));
    for (const instance of instances) instance.checkResignation(token);
  }

  /** Resolves just before or after its claim has committed. */
  async #addLateJob(producer: AnyClerk): Promise<void> {
    const { random, simulation } = this;
    await simulation.sleep(random.between(maxSkewMs / 2, maxSkewMs - 50));
    this.#lateJobAdded = this.jobs.add(producer).catch((error) => simulation.scheduler.fail(error));
    await Promise.race([this.jobs.nextClaim(), simulation.sleep(50)]);
    await simulation.sleep(random.between(0, 10));
  }

  /** Resolves when another is elected, or no majority is left. */
  async #killLeader(round: Round): Promise<void> {
    const leader = this.#leader;
    if (leader === undefined) return;
    const startMs = this.simulation.nowMs;
    this.#kill(round, leader);
    this.counters.add("leader killed during a close");
    await this.#until("an election", () => this.#leader !== undefined || this.#runningVoters.length < 2, 10);
    round.elected(startMs, this.simulation.nowMs);
  }

  #killMajority(round: Round): void {
    for (const voter of this.random.shuffle(this.#runningVoters).slice(1)) this.#kill(round, voter);
    this.counters.add("majority killed during a close");
  }

  #kill(round: Round, voter: string): void {
    const kind = this.random.pick(["process", "power"] as const);
    const instance = this.#instances.get(voter);
    round.killed(voter, this.simulation.nowMs);
    if (instance === undefined) this.store.cluster.kill(voter, kind);
    else instance.kill(round, kind);
  }

  get #runningVoters(): string[] {
    const { servers } = this.store.cluster;
    return this.names.filter((name) => servers.get(name)?.status().state === "running");
  }

  get #leader(): string | undefined {
    return this.#runningVoters.find((name) => this.store.cluster.server(name).status().role === "leader");
  }

  async #startMissing(): Promise<void> {
    const isDown = (machine: string): boolean => !this.simulation.process(machine).isAlive;
    const machines = this.#machines.filter((machine) => !this.#instances.has(machine) || isDown(machine));
    await Promise.all(this.names.filter(isDown).map((name) => this.store.cluster.start(name)));
    for (const machine of machines) this.#instances.set(machine, new Instance(this, machine));
  }

  async #drain(clerk: AnyClerk): Promise<void> {
    await this.#lateJobAdded;
    await this.#until("the last requests", () => ![...this.#instances.values()].some((one) => one.hasRequests));
    await this.#until("the end of all jobs", async () => await clerk.count({ prefix: `${keyPrefix}jobs/` }) === 0);
  }

  async #until(what: string, condition: () => boolean | Promise<boolean>, pollMs = 1_000): Promise<void> {
    const { simulation } = this;
    const limitMs = simulation.nowMs + waitLimitMs;
    while (!await condition()) {
      if (simulation.nowMs > limitMs) throw new Violation("liveness", `waited ${waitLimitMs} ms for ${what}`);
      await simulation.sleep(pollMs);
    }
  }
}

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runStops(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  const hasQueue = isSharded || seed % 2 === 1;
  const hasOlder = !isSharded && Math.floor(seed / 2) % 2 === 1;
  const older = hasOlder ? await importLastRelease() : null;
  return await runScenario(seed, options, new Stops(seed, options, { isSharded, hasQueue, older }));
}
