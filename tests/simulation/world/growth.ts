/**
 * Some clusters start as one node with the single node's defaults, and grow before the faults begin. The first node
 * restarts with those settings during the growth, and under the faults; see `SwarmCluster.keepsDefaults`.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { describe, type HealingContext } from "../checks/healing_context.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import { Violation } from "../checks/violation.ts";

/** The fraction of the eligible runs whose cluster grows. */
const share = 0.3;

/** Time limit for one node to become a voter, in milliseconds. */
const limitMs = 120_000;

/** Decides whether a run's cluster grows. The decision has its own random stream, so other runs are not affected. */
export function drawGrowth(planRandom: SeededRandom, { nodes, faults }: SwarmPlan): boolean {
  return nodes > 1 && faults.mistakes.atBootstrap === 0 && planRandom.stream("growth").chance(share);
}

/** Starts the nodes one by one, and follows their advice until each votes. */
export async function grow(context: HealingContext): Promise<void> {
  const { simulation, cluster, monitor, operator, counters } = context;
  const random = simulation.random.stream("growth");
  const votes = (name: string): boolean =>
    monitor.viewOf(name)?.state.log.configuration.voters.includes(cluster.memberOf(name) ?? "") === true;
  for (const name of cluster.founders) {
    cluster.start(name);
    const deadlineMs = simulation.nowMs + limitMs;
    const stepsBeforeCrash = random.integer(20);
    for (let step = 0; !votes(name); step++) {
      if (simulation.nowMs > deadlineMs) {
        throw new Violation("convergence", `${name} is no voter: ${describe(context)}`);
      }
      await operator.followAdvice([name]);
      await simulation.sleep(100);
      if (step === stepsBeforeCrash) cluster.restart("n1");
    }
  }
  counters.add("cluster grown from one node");
  cluster.restart("n1");
  cluster.startAll();
}
