/**
 * The disaster recovery scenario: a series of disasters, handled by an operator who makes some mistakes. At the end,
 * all nodes must be in one cluster. That cluster must contain every acknowledged write, unless a recovery was allowed
 * to lose it, for example because the write is newer than the restored backup. No client may alternate between two
 * clusters, and the nodes must never bootstrap an additional cluster on their own.
 *
 * There is no nemesis. Sometimes two clusters are partitioned from each other and both serve clients, but no client may
 * return to the older cluster.
 *
 * @module
 */
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Clients } from "./clients.ts";
import { Clusters } from "./clusters.ts";
import { RecoveryHosts } from "./machines.ts";
import { RecoveryOperator } from "./operator.ts";

/** Interval between checks for leaders, in milliseconds. */
const pollMs = 50;

class Recoveries implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly clusters: Clusters;
  readonly machines: RecoveryHosts;
  readonly clients: Clients;
  readonly operator: RecoveryOperator;
  readonly #random: SeededRandom;

  constructor(seed: number, { record = false }: RunOptions) {
    this.simulation = new Simulation({ seed: `bad day ${seed}`, record });
    const { simulation, counters } = this;
    const random = this.#random = simulation.random.stream("plan");
    this.clusters = new Clusters(simulation);
    const timing = { tickMs: random.pick([15, 50]), heartbeatTicks: 2, electionTimeoutTicks: 10, clockDriftBound: 1.1 };
    this.machines = new RecoveryHosts(simulation, random.pick([1, 2, 3, 3, 3, 4, 5]), {
      timing,
      maxRaftState: random.pick([-1, 2_000, 1_000_000]),
    });
    const { clusters, machines } = this;
    this.clients = new Clients({
      simulation,
      clusters,
      addresses: () => machines.addresses,
      clusterOf: (nodeId) =>
        machines.servers.find(({ service }) => service.node.id === nodeId)?.status().clusterId ?? "",
    });
    this.operator = new RecoveryOperator({ simulation, machines, clusters, clients: this.clients, counters });
  }

  get names(): readonly string[] {
    return this.machines.names;
  }

  get answered(): number {
    return this.clients.answered;
  }

  async live(): Promise<void> {
    const { simulation, machines, clusters, clients, operator } = this;
    for (const name of machines.names) machines.start(name);
    clusters.add(await operator.settle(), null);
    this.#watch();
    let clusterId = "";
    for (let disasters = 1 + this.#random.integer(3); disasters > 0; disasters--) {
      // Start long-running clients with various request rates, plus a steady stream of new clients.
      for (const thinkMs of [50, 200, 2_000, 10_000]) clients.start(Infinity, thinkMs);
      const newcomers = this.#random.between(50, 500);
      let isOver = false;
      const addClient = (): void => {
        if (isOver) return;
        // Some clients call again after a pause, with a session that the cluster may have lost.
        clients.start(this.#random.pick([1, 2, 6]), this.#random.pick([100, 1_000, 4_000]));
        simulation.scheduler.after(newcomers, addClient);
      };
      addClient();
      await simulation.sleep(this.#random.between(500, 4_000));
      await operator.handleDisaster();
      clusterId = await operator.settle();
      isOver = true;
    }
    await simulation.sleep(2_000);
    await clients.stop();
    await clients.check(clusterId);
  }

  /** Polls for leaders until the run ends. */
  #watch(): void {
    const { simulation, machines, clusters } = this;
    const statuses = machines.servers.map((server) => server.status());
    try {
      const led = statuses.filter(({ role, clusterId, waiting }) =>
        role === "leader" && clusterId !== "" && waiting === ""
      );
      clusters.led(new Set(led.map(({ clusterId }) => clusterId)));
    } catch (error) {
      simulation.scheduler.fail(error);
    }
    simulation.scheduler.after(pollMs, () => this.#watch());
  }
}

/** Runs the disaster recovery scenario for a seed. Failures of the system under test are reported, not thrown. */
export function runRecoveries(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  return runScenario(seed, options, new Recoveries(seed, options));
}
