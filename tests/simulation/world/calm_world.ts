/**
 * A single-node simulated cluster with the invariant monitor attached. It is used to test the components of the swarm
 * (the randomized fault-injection runs).
 *
 * @module
 */
import { segmentNumbers } from "../../../raft/storage/file_names.ts";
import { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { SwarmCluster } from "./cluster.ts";
import { Counters } from "../reports/counters.ts";
import { Monitor } from "../checks/monitor.ts";
import { observe } from "../checks/observation.ts";
import { drawPlan, type SwarmPlan } from "../plans/swarm_plan.ts";
import { releases } from "../faults/upgrades.ts";
import type { Violation } from "../checks/violation.ts";

/** A cluster in which the only faults are those that the test causes. */
export class CalmWorld implements Disposable {
  readonly simulation = new Simulation({ seed: 1 });
  readonly counters = new Counters();
  readonly violations: Violation[] = [];
  readonly cluster: SwarmCluster;
  readonly monitor: Monitor;
  readonly #observation: Disposable;

  constructor(walLimits: SwarmPlan["walLimits"] = {}) {
    const { simulation, counters } = this;
    const plan = { ...drawPlan(new SeededRandom(1), 0), nodes: 1, maxRaftState: -1, walLimits };
    const onViolation = (violation: Violation): number => this.violations.push(violation);
    this.monitor = new Monitor(simulation, counters, onViolation, {
      hasLeases: false,
      maxRaftState: -1,
      allowsDowngrades: false,
      versionOf: () => releases.newer,
    });
    this.cluster = new SwarmCluster(simulation, plan, counters, this.monitor, onViolation);
    this.#observation = observe(this.monitor);
  }

  /** Restarts the node and lets it elect itself. */
  async restart(): Promise<void> {
    this.cluster.kill("n1", { kind: "process" });
    this.cluster.start("n1");
    await this.simulation.sleep(10_000);
  }

  /** Number of log segments on disk. */
  get segments(): number {
    return segmentNumbers(this.cluster.process("n1").disk.list("data")).length;
  }

  [Symbol.dispose](): void {
    this.simulation[Symbol.dispose]();
    this.#observation[Symbol.dispose]();
  }
}
