/**
 * Programs add, run, retry and remove jobs, while workers and nodes are killed, paused and cut off, clocks are wrong, and
 * the queue's shard moves. Every added job must end as completed, failed or removed, its writes must commit once, and
 * no key may be left behind. Jobs are also handed back, postponed, given up and chained. With an odd seed, one worker is
 * of the last release.
 *
 * @module
 */
import type { QueueWorker } from "../../../kv/mod.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { settlesWithin } from "../checks/healing_context.ts";
import { Violation } from "../checks/violation.ts";
import { Counters } from "../reports/counters.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { importLastRelease } from "../../support/last_release.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import { checkLayout, checkOutcomes, keyPrefix } from "./checks.ts";
import { Programs } from "./programs.ts";
import { type AnyClerk, type Clients, queueName, QueueStore } from "./store.ts";

const workerNames = ["w1", "w2", "w3"];
const producerNames = ["p1", "p2"];

/** Durations in milliseconds. */
const maxJumpMs = 7_200_000;
const waitLimitMs = 120_000;

/** Injects a fault, and returns the function that ends it. */
type Fault = () => () => unknown;

class Queues implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #random: SeededRandom;
  readonly #store: QueueStore;
  readonly #programs: Programs;
  readonly #workers = new Map<string, QueueWorker>();
  /** The clients of the last worker, if it is of the last release. */
  readonly #released: Clients | undefined;
  #hasHealed = false;

  constructor(seed: number, { record = false }: RunOptions, isSharded: boolean, released: Clients | undefined) {
    this.#released = released;
    this.simulation = new Simulation({ seed: `queues ${seed} ${isSharded}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#store = new QueueStore(this.simulation, 3, isSharded);
    this.#programs = new Programs(this.simulation, this.counters);
  }

  get names(): readonly string[] {
    return this.#store.cluster.ids;
  }

  get answered(): number {
    return this.#programs.jobs.length;
  }

  async live(): Promise<void> {
    const store = this.#store;
    await store.start();
    const auditor = store.clerk("auditor");
    for (const name of workerNames) this.#startWorker(name);
    const producers = producerNames.map((name) => store.clerk(name));
    await Promise.all([
      ...producers.map((clerk) => this.#repeat(1_000, () => this.#programs.produce(clerk))),
      this.#repeat(1_000, () => checkLayout(auditor)),
      store.isSharded && this.#repeat(8_000, () => store.move()),
      this.#injectFaults(),
    ]);
    await this.#drain(auditor);
    await checkOutcomes(auditor, this.#programs.jobs);
    await this.#checkNothingIsLeft(auditor);
  }

  async #repeat(maxPauseMs: number, action: () => Promise<void>): Promise<void> {
    while (!this.#hasHealed) {
      await this.simulation.sleep(this.#random.between(0, maxPauseMs));
      await action();
    }
  }

  /** Injects each fault once. Those of workers overlap with those of nodes. */
  async #injectFaults(): Promise<void> {
    const random = this.#random;
    await Promise.all([this.#workerFaults, this.#nodeFaults].map(async (faults) => {
      for (const fault of random.shuffle(faults)) {
        await this.simulation.sleep(random.between(500, 2_500));
        const end = fault();
        this.#skewClock();
        await this.simulation.sleep(random.pick([100, 1_000, 3_000]));
        await end();
      }
    }));
    this.#hasHealed = true;
  }

  get #workerFaults(): Fault[] {
    const worker = (): string => this.#random.pick(workerNames);
    const kill = () => this.#kill(worker(), (name) => this.#startWorker(name));
    const redeploy = (name: string) => {
      const closed = this.#close(name);
      return () => closed.then(() => this.#startWorker(name));
    };
    return [
      kill,
      kill,
      () => redeploy(worker()),
      () => this.#redeployAll(),
      () => this.#pause(worker()),
      () => this.#cutOff(worker()),
      () => this.#loseReplies(worker()),
    ];
  }

  get #nodeFaults(): Fault[] {
    const store = this.#store;
    const kill = (name: string) => this.#kill(name, () => store.cluster.start(name));
    const killAll = () => {
      const restarts = this.names.map(kill);
      return () => Promise.all(restarts.map((restart) => restart()));
    };
    return [() => kill(store.leader), killAll, () => this.#pause(store.leader), () => this.#cutOff(store.leader)];
  }

  /** The grace periods are shorter than a job that has just started. */
  #redeployAll(): () => unknown {
    const redeploy = async (name: string): Promise<void> => {
      await this.#close(name, this.#random.pick([0, 10, 300]));
      this.#startWorker(name);
    };
    const redeployed = this.#programs.nextLongJob().then(() => Promise.all(workerNames.map(redeploy)));
    return () => redeployed;
  }

  #kill(name: string, restart: (name: string) => unknown): () => unknown {
    this.simulation.process(name).kill({ kind: this.#random.pick(["process", "power"] as const) });
    return () => restart(name);
  }

  #pause(name: string): () => void {
    this.simulation.process(name).pause();
    return () => this.simulation.process(name).resume();
  }

  #cutOff(name: string): () => void {
    this.simulation.network.disconnect(name, this.#random.pick(["drop", "hold"] as const));
    return () => this.simulation.network.reconnect(name);
  }

  #loseReplies(name: string): () => void {
    const { leader } = this.#store;
    this.simulation.network.block(leader, name);
    return () => this.simulation.network.unblock(leader, name);
  }

  /** A worker with a slow clock believes in a lease that has ended. */
  #skewClock(): void {
    const random = this.#random;
    // No lock expires in a shard that has come from a group with a later time, until its new group has caught up.
    const nodes = this.#store.isSharded ? [] : [this.#store.leader];
    const name = random.pick([...workerNames, ...producerNames, ...nodes]);
    const { time } = this.simulation.process(name);
    time.jumpWall(random.pick([900, 5_000, maxJumpMs]) * random.pick([1, -1]));
    if (workerNames.includes(name)) time.setRate(random.pick([0.25, 1, 1.5]));
  }

  #startWorker(name: string): void {
    const clients = name === workerNames.at(-1) ? this.#released : undefined;
    this.#workers.set(name, this.#programs.work(this.#store.clerk(name, undefined, clients), clients !== undefined));
  }

  async #close(name: string, graceMs?: number): Promise<void> {
    if (await settlesWithin(this.simulation, this.#workers.get(name)!.close({ graceMs }), waitLimitMs)) return;
    throw new Violation("liveness", `${name} has not closed within ${waitLimitMs} ms`);
  }

  /** The workers that have lived through the faults must finish the jobs. Only delayed ones may wait for a clock. */
  async #drain(clerk: AnyClerk): Promise<void> {
    const timeOf = (name: string) => this.simulation.process(name).time;
    for (const name of workerNames) timeOf(name).setRate(1);
    await this.#awaitNoKey(clerk, /@queued\/ready\//);
    const afterAllDelaysMs = this.simulation.clock.wallMs() + 20 * maxJumpMs;
    for (const name of workerNames) timeOf(name).jumpWall(afterAllDelaysMs - timeOf(name).wallMs());
    await this.#awaitNoKey(clerk, /@(queued|running)\//);
  }

  async #checkNothingIsLeft(clerk: AnyClerk): Promise<void> {
    const queue = clerk.queue(queueName);
    for await (const { id } of queue.failed()) await queue.remove(id);
    // Only a living worker deletes the key of a dead one, after its lease and one sweep.
    await this.simulation.sleep(7_000);
    await Promise.all(workerNames.map((name) => this.#close(name)));
    const { entries } = await clerk.keys({ prefix: keyPrefix });
    if (entries.length > 0) throw new Violation("jobs", `keys are left behind: ${entries.map(({ key }) => key)}`);
  }

  async #awaitNoKey(clerk: AnyClerk, pattern: RegExp): Promise<void> {
    const deadlineMs = this.simulation.nowMs + waitLimitMs;
    for (;;) {
      const { entries } = await clerk.keys({ prefix: keyPrefix, limit: 10_000 });
      const left = entries.find(({ key }) => pattern.test(key));
      if (left === undefined) return;
      if (this.simulation.nowMs > deadlineMs) throw new Violation("liveness", `the job ${left.key} does not end`);
      await this.simulation.sleep(500);
    }
  }
}

/** Runs the queue scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runQueues(seed: number, options: RunOptions = {}, isSharded = false): Promise<SeedReport> {
  const released = seed % 2 === 1 ? await importLastRelease() : undefined;
  return await runScenario(seed, options, new Queues(seed, options, isSharded, released));
}
