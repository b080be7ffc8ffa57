/**
 * The scenario "replicate": a cluster of `replicate()` nodes and its `connect()` clients, under faults and
 * changes to the program's code.
 *
 * | invariant | checked in |
 * |---|---|
 * | an acknowledged call ran once, any other call at most once, and a `notDone` call never | `history.ts` |
 * | every value from `read()` or `follow()` is a state that existed; only a stale read may be outdated | `history.ts` |
 * | a call or read fails only because of its own signal or timeout | `caller.ts` |
 * | no node stops unexpectedly, no request fails in a node, and each node restarts from its disk | `nodes.ts` |
 * | answers to clients, and a node's history of recent changes, are bounded in size | `feed_monitor.ts` |
 * | after healing, every client downloads the state once; `follow()` reports a later outage in time | this file |
 *
 * @module
 */
import { connect } from "../../../raft/replicate/connect.ts";
import { WaitReport } from "../../../raft/rsm/service/client/channels/wait_report.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { setThresholds, shrinkThresholds } from "../../support/thresholds.ts";
import { Violation } from "../checks/violation.ts";
import { Caller, patient, patientMs } from "./caller.ts";
import { FeedMonitor } from "./feed_monitor.ts";
import { History } from "./history.ts";
import { Nodes, type RunningNode } from "./nodes.ts";
import { drawPlan, type Plan } from "./plan.ts";
import type { App } from "./program.ts";

/** The length of each of the two periods with faults, in milliseconds. */
const chaosMs = 2_000;

/** Receives each node and client before it is used, and returns what to use in its place. */
export type Instrument = <Target extends object>(kind: "node" | "client", target: Target) => Target;

/** Calls `listener` whenever an overloaded server refuses a client's request, until the result is disposed of. */
function onOverloaded(listener: () => void): Disposable {
  const { set } = WaitReport.prototype;
  WaitReport.prototype.set = function (reason, server, detail) {
    if (reason === "overloaded") listener();
    set.call(this, reason, server, detail);
  };
  return { [Symbol.dispose]: () => void (WaitReport.prototype.set = set) };
}

class ReplicateScenario implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly history = new History();
  readonly plan: Plan;
  readonly monitor: FeedMonitor;
  readonly #nodes: Nodes;
  readonly #random: SeededRandom;
  readonly #instrument: Instrument;
  /** The machines of the clients that keep running during the faults. */
  readonly #clients: string[] = [];
  /** Background tasks that must complete. */
  readonly #tasks: Promise<unknown>[] = [];
  #isBusy = true;
  #processes = 0;

  constructor(seed: number, { record = false }: RunOptions, instrument: Instrument) {
    this.simulation = new Simulation({
      seed: `replicate ${seed}`,
      record,
      // A snapshot that grows without bound fills the disk, and so fails instead of running forever.
      disk: { capacityBytes: 50e6 },
      network: { latency: { minMs: 1, maxMs: 4 } },
    });
    this.#random = this.simulation.random.stream("scenario");
    this.#instrument = instrument;
    this.plan = drawPlan(this.simulation.random.stream("plan"));
    this.#nodes = new Nodes(this.simulation, this.plan, this.counters);
    this.monitor = new FeedMonitor(
      this.plan.thresholds,
      this.counters,
      (found) => this.simulation.scheduler.fail(found),
    );
  }

  get names(): readonly string[] {
    return this.#nodes.ids;
  }

  get answered(): number {
    return this.history.answered;
  }

  async live(): Promise<void> {
    const nodes = this.#nodes;
    nodes.onStart = (node) => this.#useNode(node);
    nodes.setStalls(false);
    await Promise.all(nodes.ids.map((id) => nodes.start(id)));
    const callers = this.#startClients();
    await (this.plan.isOverloaded ? this.#overload(callers) : this.#chaos());
    await this.#chaos();
    this.#isBusy = false;
    await Promise.all(this.#tasks);
    if (this.plan.isLarge) await this.#failInBulk();
    await this.#loadTogether();
    await this.#followWithoutFaults(callers);
    await this.#loseCluster();
    await this.#restartAndCompare();
  }

  /** Runs a task in the background. Its failure ends the run at once. */
  #spawn(task: Promise<unknown>): void {
    this.#tasks.push(task.catch((error) => this.simulation.scheduler.fail(error)));
  }

  /** Runs `action` repeatedly during the faults, with pauses of up to `pauseMs`. */
  async #repeat(pauseMs: number, action: () => Promise<unknown>, isAlive = (): boolean => true): Promise<void> {
    for (;;) {
      await this.simulation.sleep(this.#random.between(0, pauseMs));
      if (!this.#isBusy || !isAlive()) return;
      await action();
    }
  }

  #connect(timeoutMs = patientMs): Caller & AsyncDisposable {
    const name = `web${++this.#processes}`;
    const { network, clock, random } = this.simulation.process(name).start();
    const addresses = Object.values(this.#nodes.peers);
    const client = this.#instrument("client", connect<App>(addresses, { network, clock, random, timeoutMs }));
    const usesClose = this.#processes % 2 === 0;
    return Object.assign(new Caller(name, client, this), {
      [Symbol.asyncDispose]: () => usesClose ? client.close() : client[Symbol.asyncDispose](),
    });
  }

  #slowLinkTo({ name }: Caller, latencyMs: number): void {
    for (const id of this.names) {
      this.simulation.network.setLinkLatency(id, name, { minMs: latencyMs, maxMs: latencyMs });
    }
  }

  #useNode({ id, app, killed }: RunningNode): void {
    const caller = new Caller(`${id}#${++this.#processes}`, this.#instrument("node", app), this);
    let isAlive = true;
    const actions = [() => caller.callSome(), () => caller.readRandomly(), () => caller.followBriefly()];
    const work = this.#repeat(800, () => this.#random.pick(actions)(), () => isAlive);
    this.#spawn(Promise.race([work, killed.then(() => isAlive = false)]));
  }

  /** Starts three kinds of clients: busy, mostly idle, and short-lived. Returns the long-lived ones. */
  #startClients(): Caller[] {
    const busy = Array.from({ length: 4 }, () => this.#connect());
    for (const caller of busy) {
      this.#spawn(this.#repeat(600, () => caller.callSome()));
      this.#spawn(this.#repeat(600, () => Promise.all([caller.readRandomly(), caller.readRandomly()])));
      this.#spawn(this.#repeat(1_500, () => caller.followBriefly()));
    }
    const idle = this.#connect();
    this.#spawn(this.#repeat(4_000, () => idle.read(patient)));
    this.#clients.push(...busy.map(({ name }) => name));
    for (let count = 0; count < 2; count++) {
      this.#spawn(this.#repeat(this.plan.isLarge ? 3_000 : 600, async () => {
        await using caller = this.#connect();
        if (this.#random.chance(0.5)) this.#slowLinkTo(caller, 30);
        // These reads start at different points of the initial state download, and some are aborted before it ends.
        const later = (): Promise<void> => this.simulation.sleep(this.#random.between(0, 60));
        const reads = [0, 1, 2].map(() => later().then(() => caller.readRandomly()));
        await Promise.all([caller.readRandomly(), caller.followBriefly(), ...reads]);
      }));
    }
    return [...busy, idle];
  }

  /**
   * Makes calls faster than the slow disks can handle them, so that requests are queued, split, refused and retried.
   */
  async #overload(callers: readonly Caller[]): Promise<void> {
    const [{ simulation }, nodes, random] = [this, this.#nodes, this.#random];
    await Promise.all(callers.map((caller) => caller.call(patient)));
    nodes.slowDown();
    // A call that was already sent can fail as notDone only if it is aborted between a refusal and the next attempt. To
    // cover that case, abort calls shortly after each refusal.
    let impatient = new AbortController();
    using _refusals = onOverloaded(() => {
      const former = impatient;
      impatient = new AbortController();
      simulation.scheduler.after(5, () => former.abort());
    });
    // With few entries in flight, a request can still be queued when its retry arrives, so that both land in one entry.
    // Connection resets cause such retries.
    const resets = this.plan.thresholds["leaderRuns.maxEntries"] === 2 ? 0.5 : 0;
    for (let round = 80; round > 0; round--) {
      const caller = random.pick(callers);
      this.#spawn(caller.callSome(() => random.chance(0.4) ? patient : { ...patient, signal: impatient.signal }));
      await simulation.sleep(random.between(0, 100));
      if (random.chance(resets)) simulation.network.resetConnections(caller.name);
    }
    nodes.setStalls(false);
  }

  async #chaos(): Promise<void> {
    const [{ simulation }, nodes] = [this, this.#nodes];
    const endMs = simulation.nowMs + chaosMs;
    nodes.setStalls(this.plan.stalls);
    while (simulation.nowMs < endMs) {
      await simulation.sleep(this.#random.between(0, 1_000));
      await nodes.fault(this.#clients);
    }
    nodes.setStalls(false);
  }

  /** Makes calls whose error messages together exceed the size of a log entry. */
  async #failInBulk(): Promise<void> {
    await using caller = this.#connect();
    await caller.call(patient);
    await Promise.all(Array.from({ length: 300 }, () => caller.call(patient, { error: { unit: "€", count: 2000 } })));
  }

  /**
   * Starts more state downloads than a node can serve at once (`transfers.maxTransfers`). The state keeps changing
   * meanwhile, so that the clients download different states and cannot share a transfer.
   */
  async #loadTogether(): Promise<void> {
    await using writer = this.#connect();
    const loads: Promise<void>[] = [];
    const maxTransfers = this.plan.thresholds["transfers.maxTransfers"];
    const { dropped } = this.monitor;
    let pending = 0;
    const load = async (): Promise<void> => {
      pending++;
      await using caller = this.#connect();
      this.#slowLinkTo(caller, 30);
      await caller.read(patient);
      pending--;
    };
    for (let count = this.plan.isLarge ? 3 : 2 + maxTransfers; count > 0; count--) {
      loads.push(load().catch((error) => this.simulation.scheduler.fail(error)));
      await writer.call(patient);
    }
    for (let calls = 0; pending > 0; calls++) {
      await writer.call(patient);
      // The clients' first queries arrive during the writer's first calls. Do not pause between those calls, so that
      // each query finds a different state.
      if (calls > 20) await this.simulation.sleep(150);
    }
    await Promise.all(loads);
    if (this.monitor.dropped > dropped) throw new Violation("connect", "a node dropped a transfer that was in use");
  }

  /**
   * Clients call, read and follow the state while Raft followers lag. No client may load the state again, and each
   * client must see the last call.
   */
  async #followWithoutFaults(callers: readonly Caller[]): Promise<void> {
    const [{ simulation, history }, nodes, monitor] = [this, this.#nodes, this.monitor];
    const terms = (): string => nodes.running.map(({ app }) => app.status().term).join();
    const [leader, termsBefore] = [nodes.leader, terms()];
    const ample = { "feed.historyItems": 65_536, "feed.historyBytes": 4 * 1024 * 1024, "feed.maxWaiting": 10_000 };
    // No cleanup is needed here: all thresholds are restored when the run ends.
    setThresholds(ample);
    monitor.thresholds = { ...monitor.thresholds, ...ample };
    await Promise.all(callers.map((caller) => caller.call(patient)));
    await Promise.all(callers.map((caller) => caller.read(patient)));
    for (const id of nodes.ids) simulation.network.setLinkLatency(leader ?? id, id, { minMs: 1, maxMs: 30 });
    const [loads, rounds] = [monitor.loads, 4];
    const end = history.committed + rounds * callers.length;
    await this.#within(
      patientMs,
      "follow() did not see the last call",
      Promise.all(callers.flatMap((caller) => [
        caller.followUntil((position) => position >= end).then((isDone) => {
          if (!isDone) {
            throw new Violation("connect", `follow() of ${caller.name} reported an outage of a healthy cluster`);
          }
        }),
        (async () => {
          for (let round = 0; round < rounds; round++) {
            await caller.call(patient);
            await caller.read(patient);
          }
        })(),
      ])),
    );
    // A new leader may lack the recent changes that a client asks for, and the client must then reload the state. So a
    // reload is a violation only if there was no election.
    if (monitor.loads > loads && terms() === termsBefore) {
      throw new Violation(
        "connect",
        `clients reloaded the state ${monitor.loads - loads} times, although there was no fault`,
      );
    }
  }

  /**
   * Disconnects a client that follows the state. Its `follow()` must fail within the timeout, but not before the
   * disconnection.
   */
  async #loseCluster(): Promise<void> {
    const timeoutMs = 1_000;
    await using caller = this.#connect(timeoutMs);
    await caller.read(patient);
    const following = caller.followUntil(() => false);
    const quiet = this.simulation.sleep(this.#random.between(500, 1_500));
    if (await Promise.race([following, quiet]) === false) {
      throw new Violation("connect", "follow() reported an outage of a healthy cluster");
    }
    this.simulation.network.disconnect(caller.name);
    await this.#within(timeoutMs + 300, "follow() did not report the outage", following);
  }

  async #within(limitMs: number, problem: string, task: Promise<unknown>): Promise<void> {
    const { scheduler } = this.simulation;
    const timer = this.simulation.clock.after(
      limitMs,
      () => scheduler.fail(new Violation("liveness", `${problem} within ${limitMs} ms`)),
    );
    await task.finally(() => timer.cancel());
  }

  /** Restarts all nodes from their disks, and compares their states with the history. */
  async #restartAndCompare(): Promise<void> {
    const [{ history, plan }, nodes] = [this, this.#nodes];
    for (const id of nodes.ids) nodes.kill(id, "power");
    await Promise.all(nodes.ids.map((id) => nodes.start(id)));
    const apps = nodes.running.map(({ app }) => this.#instrument("node", app));
    for (const app of apps) await new Caller(app.status().id, app, this).read(patient);
    history.check(plan, new Map(await apps[0]?.read(({ calls }) => [...calls], patient)));
    for (const [at, app] of apps.entries()) await (at % 2 === 0 ? app.close() : app[Symbol.asyncDispose]());
  }
}

/** Runs the scenario of a seed. Failures of the system under test are returned, never thrown. */
export async function runReplicate(
  seed: number,
  options: RunOptions = {},
  instrument: Instrument = (_kind, target) => target,
): Promise<SeedReport> {
  const scenario = new ReplicateScenario(seed, options, instrument);
  const { simulation, plan } = scenario;
  using _monitor = scenario.monitor;
  using _tiny = shrinkThresholds(simulation.random.stream("thresholds"), plan.shrinking);
  using _known = setThresholds(plan.thresholds);
  return await runScenario(seed, options, scenario);
}
