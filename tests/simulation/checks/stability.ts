/**
 * Checks that a cluster with a connected quorum keeps its leader. The leader must not be deposed repeatedly by a node
 * that receives nothing, by a returning node, or by a cut link (thesis 4.2.3, 6.2, 9.6). Safety does not depend on this
 * property, so no other check would notice a violation.
 *
 * @module
 */
import { nameOf, type NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { describe, type HealingContext, probe } from "./healing_context.ts";
import type { Link } from "../faults/partitions.ts";
import { Violation } from "./violation.ts";

/** How long the cluster is observed, in election timeouts. */
const watchedTimeouts = 12;

/** How long a returning node is given to disrupt the cluster, in election timeouts. */
const returnTimeouts = 4;

/** Number of elections allowed after healing. A fault that was still in progress may cause an election. */
const electionsAfterHeal = 1;

/** Fraction of the runs in which {@link checkLastingCuts} cuts some links. */
const lastingShare = 0.6;

interface Damage {
  readonly name: string;
  readonly cut: readonly Link[];
  /** Maximum number of elections that the cut may cause. */
  readonly elections: number;
}

/** Checks that the leader is stable once all faults are healed. */
export async function checkStability(context: HealingContext): Promise<void> {
  await expectElections(context, watchedTimeouts, electionsAfterHeal, "everything was healed");
}

/**
 * Cuts a few links that the cluster can do without. There are no other faults, and clients can reach all nodes. A
 * quorum must keep its leader (or replace the leader once) and serve writes. Restoring the links must not cause an
 * election.
 */
export async function checkLastingCuts(context: HealingContext): Promise<void> {
  const { simulation, nemesis, counters } = context;
  const random = simulation.random.stream("lasting damage");
  if (!random.chance(lastingShare)) return;
  await simulation.sleep(1_000);
  const drawn = drawDamage(context, random);
  if (drawn === null) return;
  const { name, cut, elections } = drawn;
  for (const [from, to] of cut) simulation.network.block(from, to);
  counters.add("links cut in a healthy cluster");
  await expectElections(context, watchedTimeouts, elections, name);
  await probe(context, new Set(), name);
  await simulation.sleep(electionTimeoutMs(context.plan.timing));
  nemesis.heal(new Set());
  await expectElections(context, returnTimeouts, 0, `the links were restored (${name})`);
}

function damage(name: string, cut: readonly Link[], elections = 0): Damage {
  return { name, cut, elections };
}

/** Returns null unless there are at least three voters that agree on the configuration and the leader. */
function drawDamage({ cluster, monitor, plan }: HealingContext, random: SeededRandom): Damage | null {
  const leader = cluster.leader();
  const log = leader === undefined ? undefined : monitor.viewOf(leader)?.state.log;
  if (leader === undefined || log === undefined || log.configurationIndex > log.commitIndex) return null;
  const { outgoing } = log.configuration;
  const voters = log.configuration.voters.map(nameOf);
  if (voters.length < 3 || outgoing.length > 0 || !voters.includes(leader)) return null;
  // With high latency, a node that has just started may not follow the leader yet. Cutting off another node could then
  // leave the leader without a quorum.
  const followed = (id: string): string => nameOf(monitor.viewOf(id)?.state.leader ?? "");
  if (voters.some((id) => followed(id) !== leader)) return null;
  // For the same reason, the leader must have heard from every voter recently. A node may already follow the leader
  // although its replies do not arrive yet, because replies use a separate connection.
  const progress = [...monitor.viewOf(leader)?.state.leadership?.progress.values() ?? []];
  const timeoutTicks = plan.timing.electionTimeoutTicks;
  if (progress.some(({ id, silentTicks }) => voters.includes(nameOf(id)) && silentTicks >= timeoutTicks)) return null;
  const follower = random.pick(voters.filter((id) => id !== leader));
  const into = (node: NodeId): Link[] => cluster.ids.filter((id) => id !== node).map((id) => [id, node]);
  switch (random.pick(["link", "link", "deaf leader", "deaf leader", "deaf follower", "away"] as const)) {
    case "link":
      return damage(`${leader} and ${follower} were cut off from each other`, [[leader, follower], [follower, leader]]);
    case "deaf leader":
      return damage(`leader ${leader} stopped receiving messages`, into(leader), 1);
    case "deaf follower":
      return damage(`follower ${follower} stopped receiving messages`, into(follower));
    case "away":
      return damage(
        `follower ${follower} was cut off`,
        into(follower).flatMap(([from, to]): Link[] => [[from, to], [to, from]]),
      );
  }
}

async function expectElections(
  context: HealingContext,
  timeouts: number,
  maxElections: number,
  since: string,
): Promise<void> {
  const { simulation, plan, counters } = context;
  const before = counters.of("leader elected");
  await simulation.sleep(timeouts * electionTimeoutMs(plan.timing));
  const elections = counters.of("leader elected") - before;
  if (elections <= maxElections) return;
  throw new Violation(
    "liveness",
    `${elections} leaders were elected within ${timeouts} election timeouts after ${since}, expected at most ${maxElections}; ` +
      describe(context),
  );
}
