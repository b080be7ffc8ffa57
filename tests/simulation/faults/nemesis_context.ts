/**
 * The context and constants shared by all faults.
 *
 * @module
 */
import type { BlockMode, CrashPolicy, SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { ClumsyOperator } from "./clumsy_operator.ts";
import type { SwarmCluster } from "../world/cluster.ts";
import type { Counters } from "../reports/counters.ts";
import type { Monitor } from "../checks/monitor.ts";
import type { Readers } from "../world/readers.ts";
import type { FaultPlan, SwarmPlan } from "../plans/swarm_plan.ts";
import type { Workload } from "../world/workload.ts";

/** The dependencies of a fault that suits any kind of server. */
export interface FaultContext {
  readonly simulation: Simulation;
  readonly plan: Pick<SwarmPlan, "timing" | "disk"> & { readonly faults: Pick<FaultPlan, "partitionKinds"> };
  readonly cluster: Pick<SwarmCluster, "ids" | "leader" | "process" | "kill" | "start">;
  readonly workload?: Workload;
  readonly readers?: Readers;
  readonly counters: Counters;
  /** The nemesis's random stream. */
  readonly random: SeededRandom;
}

/** The dependencies of a fault in a store. */
export interface NemesisContext extends FaultContext {
  readonly plan: SwarmPlan;
  readonly cluster: SwarmCluster;
  readonly monitor: Monitor;
  readonly workload: Workload;
  /** Clients that probe for stale reads when a leader may have been deposed. */
  readonly readers: Readers;
  readonly operator: ClumsyOperator;
}

/** Maximum time that a disk fault adds to one fsync, in milliseconds. */
export const maxStallMs = 1_500;

/** Recovery time limit, in election timeouts. After healing, writes must be served again within this time. */
export const maxRecoveryTimeouts = 10;

/**
 * The policies that decide which unsynced data survives a power cut. A policy that is listed twice is drawn twice as
 * often.
 */
export const crashPolicies: readonly CrashPolicy[] = ["none", "all", "prefix", "random", "random"];

/** Draws a way to block links. */
export function drawBlockMode(random: SeededRandom): BlockMode {
  return random.pick(["drop", "drop", "hold", "reset", "finish"]);
}
