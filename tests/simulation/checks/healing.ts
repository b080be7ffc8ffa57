/**
 * The final phase of a run: all faults are healed, and the cluster must recover.
 *
 * - Within ten election timeouts a quorum serves writes again, even if a minority is still down.
 * - Leadership is stable, even while some links stay cut.
 * - Non-voters serve, and the voters serve without them.
 * - All replicas converge and hold every acknowledged write.
 * - Finally one replica is corrupted on purpose, and the cluster must detect the divergence.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { emptyConfiguration } from "../../../raft/core/configuration.ts";
import { type Configuration, nameOf, type NodeId } from "../../../raft/core/types.ts";
import { believedConfigurations } from "../faults/believed_configurations.ts";
import { checkDivergence } from "../faults/divergence.ts";
import { checkFlaps } from "../faults/flaps.ts";
import { describe, type HealingContext, probe, settlesWithin } from "./healing_context.ts";
import { maxStallMs } from "../faults/nemesis_context.ts";
import { checkNonVoters } from "../non_voters/single_cluster.ts";
import { drawMinority } from "../faults/operator.ts";
import { checkLastingCuts, checkStability } from "./stability.ts";
import { Violation } from "./violation.ts";

/** Time limit for the replicas to converge, in milliseconds. */
const convergenceMs = 30_000;

/** How long the final reads may take, in milliseconds. */
const finalReadsMs = 60_000;

/** The result of the healing phase. */
export interface Healing {
  /** Time from healing the faults until the first write was served, in election timeouts. */
  readonly recoveryTimeouts: number;
}

/** Heals all faults and runs the checks. Rejects with a {@link Violation} if a check fails. */
export async function healAndCheck(context: HealingContext): Promise<Healing> {
  const { simulation, workload, nemesis } = context;
  const recoveryTimeouts = await healAndProbe(context);
  await checkStability(context);
  await simulation.sleep(1_000);
  workload.stop();
  context.features.stop();
  nemesis.heal(new Set());
  await rejoin(context, context.cluster.founders);
  if (context.nonVoters !== null) {
    await checkNonVoters(context, context.nonVoters);
    await rejoin(context, context.cluster.ids);
  }
  await checkLastingCuts(context);
  await checkFlaps(context);
  await converge(context);
  await checkWrites(context);
  // The audits must run before `checkDivergence` corrupts a replica. That replica sends wrong events to watches until
  // the corruption is detected, and then it stops. With a member down, the cluster version can no longer be raised.
  await context.features.audit();
  await context.newestCalls?.audit();
  await checkDivergence(context);
  return { recoveryTimeouts };
}

/**
 * Heals temporarily and checks that a quorum serves writes. Then starts the nodes that stayed down, so that faults can
 * resume.
 */
export async function healTemporarily(context: HealingContext): Promise<void> {
  await healAndProbe(context);
  context.nemesis.heal(new Set());
}

/** Heals the faults, except that a minority may stay down. Returns how many election timeouts the first write took. */
async function healAndProbe(context: HealingContext): Promise<number> {
  const { simulation, plan, cluster, nemesis, counters } = context;
  // Let slow disk operations that are already in flight finish.
  for (const id of cluster.ids) cluster.process(id).disk.profile = plan.disk;
  await simulation.sleep(maxStallMs);
  const down = drawDown(context);
  nemesis.heal(down);
  const recoveryTimeouts = await probe(context, down);
  if (down.size > 0) counters.add("write after healing with a minority down");
  return recoveryTimeouts;
}

/** Draws the nodes that stay down. Half of the time no node stays down. */
function drawDown(context: HealingContext): Set<NodeId> {
  const { simulation, cluster } = context;
  const random = simulation.random.stream(`heal at ${simulation.nowMs}`);
  if (random.chance(0.5)) return new Set();
  const configurations = believedConfigurations(context);
  // A cluster that is not bootstrapped yet needs all of its nodes.
  if (configurations.length === 0) return new Set();
  return drawMinority(cluster.ids, configurations, (name) => cluster.memberOf(name), (ids) => random.shuffle(ids));
}

/**
 * Makes the nodes in `names` voters again. A node that is not in the configuration reports in its status which command would add
 * it, and the simulated operator runs that command.
 */
async function rejoin(context: HealingContext, names: readonly string[]): Promise<void> {
  const { simulation, cluster, monitor, operator } = context;
  const configuration = (): Configuration | undefined => {
    const leader = cluster.leader();
    const log = leader === undefined ? undefined : monitor.viewOf(leader)?.state.log;
    return log === undefined || log.configurationIndex > log.commitIndex ? undefined : log.configuration;
  };
  const isDone = (): boolean => {
    const { voters, outgoing } = configuration() ?? emptyConfiguration;
    const isVoter = (name: string): boolean => voters.includes(cluster.memberOf(name) ?? "");
    const hasFormerSelf = voters.some((id) => cluster.memberOf(nameOf(id)) !== id);
    return names.every(isVoter) && !hasFormerSelf && outgoing.length === 0;
  };
  const deadlineMs = simulation.nowMs + convergenceMs;
  while (!isDone()) {
    const answers = await operator.followAdvice();
    if (simulation.nowMs >= deadlineMs) {
      const why = `${describe(context)}; ${answers.join("; ")}`;
      throw new Violation("convergence", `waited ${convergenceMs} ms for all nodes to become voters: ${why}`);
    }
    await simulation.sleep(100);
  }
}

async function converge(context: HealingContext): Promise<void> {
  const { cluster } = context;
  await waitUntil(context, convergenceMs, "all replicas to be equal", () => {
    const statuses = cluster.ids.map((id) => cluster.server(id)?.status());
    const [first] = statuses;
    return first !== undefined &&
      statuses.every((one) =>
        one !== undefined && one.lastApplied === first.lastApplied && one.commitIndex === one.lastApplied &&
        one.hash === first.hash
      );
  });
}

async function checkWrites(context: HealingContext): Promise<void> {
  const { simulation, cluster, workload } = context;
  const { network, clock, random } = simulation.process("auditor").start();
  const clerk = new Clerk(cluster.addresses, { network, clock, random, timeoutMs: Infinity });
  const problems: string[] = [];
  const read = async (key: string): Promise<void> => {
    // Calls that were in flight when the workload stopped may still complete.
    const { ended } = workload.ledger;
    const problem = workload.ledger.problemOf(key, await workload.get(clerk, key), ended);
    if (problem !== null) problems.push(problem);
  };
  const isInTime = await settlesWithin(simulation, Promise.all(workload.ledger.keys.map(read)), finalReadsMs);
  if (!isInTime) throw new Violation("convergence", `the final reads took longer than ${finalReadsMs} ms`);
  if (problems[0] !== undefined) throw new Violation("acknowledged-writes", problems[0]);
}

async function waitUntil(
  context: HealingContext,
  limitMs: number,
  what: string,
  isReached: () => boolean,
): Promise<void> {
  const { simulation } = context;
  const deadlineMs = simulation.nowMs + limitMs;
  while (!isReached()) {
    if (simulation.nowMs >= deadlineMs) {
      throw new Violation("convergence", `waited ${limitMs} ms for ${what}: ${describe(context)}`);
    }
    await simulation.sleep(100);
  }
}
