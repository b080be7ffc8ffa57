/**
 * Disks are slow, uneven or throttled, on one node or on all, and stay so while the cluster heals. Every step must end
 * within a number of syncs and round trips, with the default timing.
 *
 * @module
 */
import { Simulation } from "../../../raft/testing/mod.ts";
import { runScenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { ClusterSteps } from "./cluster_steps.ts";
import { drawSlowPlan } from "./plan.ts";
import { ShardSteps } from "./shard_steps.ts";

/** Runs the scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runSlowDisks(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const simulation = new Simulation({ seed: `syncs ${seed}`, record: options.record === true });
  const plan = drawSlowPlan(simulation.random.stream("plan"));
  const steps = plan.service === "shards" ? new ShardSteps(simulation, plan) : new ClusterSteps(simulation, plan);
  return await runScenario(seed, options, steps);
}
