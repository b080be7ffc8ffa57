/**
 * Decides whether a run has non-voters. The decision has its own random stream, so other runs are not affected.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { RunOptions } from "../reports/seed_report.ts";

/** The fraction of the main fault-injection runs that have non-voters. */
const defaultShare = 0.2;

/** Returns the number of nodes that join as non-voters. Four are more than the voters of most clusters. */
export function drawNonVoters(planRandom: SeededRandom, isForced: boolean, share = defaultShare): number {
  const random = planRandom.stream("joiners");
  return random.chance(share) || isForced ? random.pick([1, 2, 2, 4]) : 0;
}

/** Like {@link drawNonVoters}. A run whose focus was named keeps to it, unless non-voters were requested too. */
export function drawNonVotersOfRun(planRandom: SeededRandom, { focus, hasNonVoters = false }: RunOptions): number {
  return focus === undefined || hasNonVoters ? drawNonVoters(planRandom, hasNonVoters) : 0;
}
