/**
 * The context and helpers shared by all checks of a healed cluster.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { ClumsyOperator } from "../faults/clumsy_operator.ts";
import type { SwarmCluster } from "../world/cluster.ts";
import type { Counters } from "../reports/counters.ts";
import type { Features } from "../features/features.ts";
import type { Monitor } from "./monitor.ts";
import type { Nemesis } from "../faults/nemesis.ts";
import { maxRecoveryTimeouts } from "../faults/nemesis_context.ts";
import type { NonVoterOperator } from "../non_voters/operator.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import type { NewestCalls } from "../faults/upgrades.ts";
import { Violation } from "./violation.ts";
import type { Workload } from "../world/workload.ts";

/**
 * Extra time allowed for the first write if the cluster has not bootstrapped yet. The bootstrap needs all nodes at the
 * same time. A lost request delays it by 3 seconds, and the pause before the retry adds another half second.
 */
const maxBootstrapMs = 3_500;

/** The dependencies of the healing phase. */
export interface HealingContext {
  readonly simulation: Simulation;
  readonly plan: SwarmPlan;
  readonly cluster: SwarmCluster;
  readonly monitor: Monitor;
  readonly workload: Workload;
  /** Clients that exercise individual features. */
  readonly features: Features;
  /** The client that calls the newest operations, or null if no nodes are upgraded in this run. */
  readonly newestCalls: Pick<NewestCalls, "audit"> | null;
  readonly nemesis: Nemesis;
  readonly operator: ClumsyOperator;
  /** The operator of the non-voters, or null if this run has none. */
  readonly nonVoters: NonVoterOperator | null;
  readonly counters: Counters;
}

/**
 * Makes a write with a new client. The write must be served within {@link maxRecoveryTimeouts} election timeouts.
 * Resolves to the time taken, in election timeouts. The client is not given the addresses of the nodes that are down.
 */
export async function probe(
  context: HealingContext,
  down: ReadonlySet<NodeId> = new Set(),
  since = "the heal",
): Promise<number> {
  const { simulation, plan, cluster, workload } = context;
  const timeoutMs = electionTimeoutMs(plan.timing);
  const startedMs = simulation.nowMs;
  const process = simulation.process("probe");
  process.kill();
  const { network, clock, random } = process.start();
  const addresses = cluster.addresses.filter((_, position) => !down.has(cluster.ids[position] ?? ""));
  const { roundTripMs, backlogMs } = linkDelaysOf(plan);
  const attemptTimeoutMs = timeoutMs + 3 * roundTripMs;
  const clerk = new Clerk(addresses, { network, clock, random, attemptTimeoutMs, timeoutMs: Infinity });
  const written = workload.write(clerk, "append", "probe", 0);
  const isBootstrapped = cluster.ids.some((id) => (context.monitor.viewOf(id)?.state.log.last.index ?? 0) > 0);
  // An uncontested election takes three round trips, and other writes may be queued before this one.
  const limitMs = maxRecoveryTimeouts * timeoutMs + 20 * roundTripMs + backlogMs +
    (isBootstrapped ? 0 : maxBootstrapMs);
  const isInTime = await settlesWithin(simulation, written, limitMs);
  if (!isInTime) {
    throw new Violation(
      "liveness",
      `no write was served within ${maxRecoveryTimeouts} election timeouts (${limitMs} ms) of ${since}; down: ` +
        `${[...down].join(", ") || "none"}; ${describe(context)}`,
    );
  }
  return (simulation.nowMs - startedMs) / timeoutMs;
}

/**
 * Returns the delays of a slow link: the round-trip time, and the time to drain the largest backlog. Both are zero if
 * the run has no slow link.
 */
function linkDelaysOf(
  { latency, bytesPerSecond, paddingBytes }: SwarmPlan,
): { roundTripMs: number; backlogMs: number } {
  if (bytesPerSecond === Infinity) return { roundTripMs: 0, backlogMs: 0 };
  // The largest backlog is three snapshots, each about `paddingBytes` large. A follower that comes back may receive the
  // snapshot that was queued while it was unreachable, then a newer snapshot that replaced the first, and then a third
  // for the entries that were compacted during the first two transfers.
  return { roundTripMs: 2 * (latency?.maxMs ?? 0), backlogMs: 3 * 1_000 * paddingBytes / bytesPerSecond };
}

/** Whether a promise is fulfilled in time. Rejects if the promise rejects. */
export async function settlesWithin(
  simulation: Simulation,
  promise: Promise<unknown>,
  limitMs: number,
): Promise<boolean> {
  const late = Symbol("late");
  return await Promise.race([promise, simulation.sleep(limitMs).then(() => late)]) !== late;
}

/** Describes the state of all nodes. */
export function describe({ cluster, monitor }: HealingContext): string {
  return cluster.ids.map((id) => {
    const state = monitor.viewOf(id)?.state;
    if (state === undefined) return `${id} has never run`;
    const { log, role, currentTerm, leader } = state;
    const { voters, outgoing, learners, nonVoters = [] } = log.configuration;
    const members = [voters, outgoing, learners, nonVoters].map((names) => names.join(",")).join("|");
    return `${id} ${cluster.process(id).state} ${role} of term ${currentTerm} (leader ${
      leader ?? "unknown"
    }), log to ` +
      `${log.last.index}, committed ${log.commitIndex}, members ${members}`;
  }).join("; ");
}
