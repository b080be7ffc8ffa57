/**
 * The world of the steady-load scenario: three servers whose work takes time, on links of limited bandwidth.
 *
 * @module
 */
import type { Clerk, KvServerOptions } from "../../../kv/mod.ts";
import type { NodeEvent } from "../../../raft/mod.ts";
import { type CostModel, type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { type ClusterOptions, KvCluster } from "../../support/simulated_cluster.ts";
import { Counters } from "../reports/counters.ts";
import type { Scenario } from "../scenario.ts";
import type { RunOptions } from "../reports/seed_report.ts";
import { Violation } from "../checks/violation.ts";
import { type Backlog, drains } from "./backlog.ts";
import { Load } from "./load.ts";

/** One use of the cluster under a load that does not stop. */
export interface SteadyCase {
  readonly name: string;
  /** Values of internal thresholds, by name; see `raft/common/hooks/thresholds.ts`. */
  readonly thresholds?: Readonly<Record<string, number>>;
  /** Options of all servers. */
  readonly servers?: ClusterOptions<KvServerOptions>;
  /** Overrides of {@link steadyCost}. */
  readonly cost?: Partial<CostModel>;
  /** Runs the case on a cluster that has a leader. Throws a `Violation`. Loads that it starts keep running. */
  run(world: SteadyWorld): Promise<void>;
}

/** A machine far slower than a real one, so that few calls reach its capacity. A turn may take 100 ms. */
export const steadyCost: CostModel = { unitMs: 0.02, maxTurnUnits: 5_000 };

/** Bandwidth between two nodes. The links of clients are unlimited. */
const peerBytesPerSecond = 1_000_000;

/** Options of {@link SteadyWorld.startLoad}. */
export interface LoadOptions {
  readonly perSecond: number;
  /** Makes the `n`th call. */
  call(clerk: Clerk, n: number): Promise<unknown>;
  /** Number of Clerks, which take turns and share one machine; 1 by default. */
  readonly clerks?: number;
  /** Timeout of each call; 10 s by default. */
  readonly timeoutMs?: number;
}

/** Runs one case, and then checks the backlogs that all cases share. */
export class SteadyWorld implements Scenario {
  readonly simulation: Simulation;
  readonly cluster: KvCluster;
  readonly random: SeededRandom;
  readonly counters = new Counters();
  /** The events of all servers, oldest first. */
  readonly events: NodeEvent[] = [];
  readonly #case: SteadyCase;
  readonly #loads: Load[] = [];

  constructor(seed: number, { record = false }: RunOptions, steadyCase: SteadyCase) {
    this.#case = steadyCase;
    const cost = { ...steadyCost, ...steadyCase.cost };
    const simulation = this.simulation = new Simulation({ seed: `steady ${seed}`, record, cost });
    this.random = simulation.random.stream("plan");
    this.cluster = new KvCluster(simulation, {
      onEvent: (event) => {
        this.events.push(event);
        simulation.trace.line(simulation.nowMs, `${event.node} ${event.event}: ${event.message}`);
      },
      onStopped: (reason) => {
        if (reason !== null) simulation.scheduler.fail(reason);
      },
      ...steadyCase.servers,
    });
    for (const from of this.names) {
      for (const to of this.names) simulation.network.setLinkBandwidth(from, to, peerBytesPerSecond);
    }
  }

  get names(): readonly string[] {
    return this.cluster.ids;
  }

  get answered(): number {
    return this.#loads.reduce((sum, { done }) => sum + done, 0);
  }

  async live(): Promise<void> {
    this.simulation.trace.line(0, `steady load: ${this.#case.name}`);
    await this.cluster.startAll();
    await this.cluster.client("first").put("ready", "yes");
    await this.#case.run(this);
    // A healthy cluster answers a call, and replicates it, in far less than half a second.
    const tolerated = 10 + this.#loads.reduce((sum, { perSecond }) => sum + perSecond, 0) / 2;
    const inFlight = (): number => this.#loads.reduce((sum, { inFlight }) => sum + inFlight, 0);
    await Promise.all([
      this.drains({ name: "calls in flight", size: inFlight, tolerated, withinMs: 15_000 }),
      this.drains({ name: "entries that a replica lacks", size: () => this.lag, tolerated, withinMs: 15_000 }),
    ]);
    this.counters.add("backlogs drained under load");
  }

  /** Number of entries by which the slowest running server is behind the fastest. */
  get lag(): number {
    const applied = [...this.cluster.servers.values()].map((server) => server.status().lastApplied);
    return Math.max(...applied) - Math.min(...applied);
  }

  /** Starts a load that runs until it is stopped or the run ends. */
  startLoad({ perSecond, call, clerks = 1, timeoutMs = 10_000 }: LoadOptions): Load {
    const machine = `load${this.#loads.length + 1}`;
    const all = Array.from({ length: clerks }, () => this.cluster.client(machine, { timeoutMs }));
    const load = new Load(this.simulation, machine, perSecond, (n) => call(all[n % clerks] as Clerk, n));
    this.#loads.push(load);
    return load;
  }

  /** Waits for a leader, and returns its machine. */
  async leader(): Promise<string> {
    for (const deadlineMs = this.simulation.nowMs + 10_000; this.simulation.nowMs < deadlineMs;) {
      const leader = this.cluster.leader();
      if (leader !== null) return leader;
      await this.simulation.sleep(50);
    }
    throw new Violation("liveness", "no leader was elected within 10 s");
  }

  /**
   * Takes a random node, which is the leader half of the time, out of the cluster for up to 2 s. Resolves when it is
   * back.
   */
  async disturb(): Promise<void> {
    const { simulation, cluster, random } = this;
    const leader = await this.leader();
    const victim = random.chance(0.5) ? leader : random.pick(this.names.filter((name) => name !== leader));
    const fault = random.pick(["process", "power", "partition"] as const);
    if (fault === "partition") simulation.network.disconnect(victim, "hold");
    else cluster.kill(victim, fault);
    await simulation.sleep(random.between(500, 2_000));
    if (fault === "partition") simulation.network.reconnect(victim);
    else await cluster.start(victim);
  }

  /** See {@link drains}. */
  drains(backlog: Backlog): Promise<void> {
    return drains(this.simulation, backlog);
  }

  /** Returns the number of bytes that one machine has sent to another so far. */
  bytesSent(from: string, to: string): number {
    return this.simulation.network.bytesSent(from, to);
  }
}
