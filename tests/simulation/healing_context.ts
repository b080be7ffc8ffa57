/**
 * What all checks of a healed cluster have in common.
 *
 * @module
 */
import { Clerk } from "../../kv/client/clerk.ts";
import type { NodeId } from "../../raft/core/types.ts";
import { electionTimeoutMs } from "../../raft/node/timing.ts";
import type { Simulation } from "../../raft/testing/mod.ts";
import type { ClumsyOperator } from "./clumsy_operator.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { Counters } from "./counters.ts";
import type { Features } from "./features/features.ts";
import type { Monitor } from "./monitor.ts";
import type { Nemesis } from "./nemesis.ts";
import { maxRecoveryTimeouts } from "./nemesis_context.ts";
import type { SwarmPlan } from "./swarm_plan.ts";
import type { NewestCalls } from "./upgrades.ts";
import { Violation } from "./violation.ts";
import type { Workload } from "./workload.ts";

/**
 * A cluster that was never founded needs all its nodes at once for that. A question that the faults swallowed holds it up for
 * 3 seconds more, and the pause before the next attempt for another half.
 */
const maxFoundingMs = 3_500;

/** What healing works with. */
export interface HealingContext {
  /** The world. */
  readonly simulation: Simulation;
  /** The run's plan. */
  readonly plan: SwarmPlan;
  /** The nodes. */
  readonly cluster: SimulatedCluster;
  /** What is known of them. */
  readonly monitor: Monitor;
  /** The clients. */
  readonly workload: Workload;
  /** Clients of single features. */
  readonly features: Features;
  /** Calls the newest operations, if nodes are upgraded in this run. */
  readonly newestCalls: Pick<NewestCalls, "audit"> | null;
  /** Takes the faults back. */
  readonly nemesis: Nemesis;
  /** Does what nodes ask for. */
  readonly operator: ClumsyOperator;
  /** Counts of rare events. */
  readonly counters: Counters;
}

/**
 * A new client writes, and must be served within {@link maxRecoveryTimeouts}; resolves to how many election timeouts it took.
 * It is not told of the nodes that are down.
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
  const { answerMs, backlogMs } = lineOf(plan);
  const attemptTimeoutMs = timeoutMs + 3 * answerMs;
  const clerk = new Clerk(addresses, { network, clock, random, attemptTimeoutMs, timeoutMs: Infinity });
  const written = workload.write(clerk, "append", "probe", 0);
  const isFounded = cluster.ids.some((id) => (context.monitor.viewOf(id)?.state.log.last.index ?? 0) > 0);
  // An election takes three answers if no other node stands; then there may be other writes before this one.
  const limitMs = maxRecoveryTimeouts * timeoutMs + 20 * answerMs + backlogMs + (isFounded ? 0 : maxFoundingMs);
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

/** What a slow line adds: how long an answer takes, and how long all that may be on its way. Nothing in runs without one. */
function lineOf({ latency, bytesPerSecond, paddingBytes }: SwarmPlan): { answerMs: number; backlogMs: number } {
  if (bytesPerSecond === Infinity) return { answerMs: 0, backlogMs: 0 };
  return { answerMs: 2 * (latency?.maxMs ?? 0), backlogMs: 2 * 1_000 * paddingBytes / bytesPerSecond };
}

/** Whether a promise is fulfilled in time; rejects when it does. */
export async function settlesWithin(
  simulation: Simulation,
  promise: Promise<unknown>,
  limitMs: number,
): Promise<boolean> {
  const late = Symbol("late");
  return await Promise.race([promise, simulation.sleep(limitMs).then(() => late)]) !== late;
}

/** What all nodes are doing. */
export function describe({ cluster, monitor }: HealingContext): string {
  return cluster.ids.map((id) => {
    const state = monitor.viewOf(id)?.state;
    if (state === undefined) return `${id} has never run`;
    const { log, role, currentTerm, leader } = state;
    const { voters, outgoing, learners } = log.configuration;
    const members = [voters, outgoing, learners].map((names) => names.join(",")).join("|");
    return `${id} ${cluster.process(id).state} ${role} of term ${currentTerm} (leader ${
      leader ?? "unknown"
    }), log to ` +
      `${log.last.index}, committed ${log.commitIndex}, members ${members}`;
  }).join("; ");
}
