/**
 * Operator actions on a running cluster: leadership transfers and membership changes.
 *
 * @module
 */
import { hasQuorum, type Membership } from "../../../raft/core/configuration.ts";
import { type Configuration, nameOf, type NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { SwarmCluster } from "../world/cluster.ts";
import type { NemesisContext } from "./nemesis_context.ts";
import { markedNames } from "../non_voters/marks.ts";
import type { Recovery } from "./recovery.ts";

/** Asks the leader to hand over to a random node. */
export function transferLeadership({ cluster, random }: Pick<NemesisContext, "cluster" | "random">): void {
  const leader = cluster.leader();
  const successor = cluster.memberOf(random.pick(cluster.ids)) ?? "";
  if (leader !== undefined) cluster.server(leader)?.service.node.transferLeadership(successor);
}

/**
 * Requests a random membership change. Removed nodes keep running. Changes are most dangerous when they fail halfway,
 * so sometimes the leader is cut off right after the request, or receives another request shortly afterwards.
 */
export function changeMembers(context: NemesisContext, recovery: Recovery): void {
  const { random } = context;
  const leader = askForMembers(context);
  if (leader === undefined) return;
  if (random.chance(0.4)) cutOffLeader(context, recovery, leader);
  else if (random.chance(0.3)) recovery.later(5, 500, () => askForMembers(context));
}

/** Makes the leader the sole voter. If it already is, makes all nodes voters. */
export function toggleSoleVoter({ cluster, monitor }: NemesisContext): void {
  const leader = cluster.leader() ?? "";
  const node = cluster.server(leader)?.service.node;
  const current = monitor.viewOf(leader)?.state.log.configuration;
  if (node === undefined || current === undefined) return;
  const ids = withoutNonVoters(current, cluster.ids.flatMap((name) => cluster.memberOf(name) ?? []));
  const learners = node.isSoleVoter ? [] : ids.filter((id) => id !== node.id);
  const voters = ids.filter((id) => !learners.includes(id));
  node.changeConfiguration(membershipOf(cluster, current, voters, learners), () => {});
}

/** Requests a random membership from the leader. Returns that leader, or undefined if no request was made. */
function askForMembers({ cluster, monitor, random }: NemesisContext): NodeId | undefined {
  const leader = cluster.leader();
  const log = leader === undefined ? undefined : monitor.viewOf(leader)?.state.log;
  if (leader === undefined || log === undefined) return undefined;
  const share = random.pick([0.5, 0.8, 1]);
  const ids = withoutNonVoters(log.configuration, cluster.ids.flatMap((name) => cluster.memberOf(name) ?? []));
  const others = ids.filter((id) => !log.configuration.voters.includes(id));
  // Occasionally replace all voters.
  const voters = random.chance(0.2) && others.length > 0 ? others : ids.filter(() => random.chance(share));
  if (voters.length === 0) return undefined;
  const learners = ids.filter((id) => !voters.includes(id) && random.chance(0.5));
  const membership = membershipOf(cluster, log.configuration, voters, learners);
  cluster.server(leader)?.service.node.changeConfiguration(membership, () => {});
  return leader;
}

function withoutNonVoters(configuration: Configuration, ids: readonly NodeId[]): NodeId[] {
  return ids.filter((id) => !markedNames(configuration).includes(nameOf(id)));
}

/**
 * Builds a membership. Existing members keep their addresses from the current configuration. New members get the
 * addresses at which they are running. The non-voters stay as they are, because only a command may change them.
 */
export function membershipOf(
  cluster: SwarmCluster,
  current: Configuration,
  voters: readonly NodeId[],
  candidates: readonly NodeId[] = [],
): Membership {
  const { nonVoters = [], formerAddresses } = current;
  const learners = [...candidates, ...nonVoters];
  const addressOf = (id: NodeId): string => current.addresses.get(id) ?? cluster.addressOf(nameOf(id));
  const addresses = new Map([...voters, ...learners].sort().map((id) => [id, addressOf(id)]));
  return { voters, learners, nonVoters, addresses, formerAddresses };
}

/**
 * Partitions the cluster so that the leader has no quorum. Then repeatedly requests a configuration in which the nodes
 * on the leader's side would form a quorum. If a second change could start before the first is committed, the result
 * would be split brain.
 */
export function changeMembersInMinority(context: NemesisContext, recovery: Recovery): void {
  const { simulation, plan, cluster, monitor, counters, random } = context;
  const leader = cluster.leader();
  const log = leader === undefined ? undefined : monitor.viewOf(leader)?.state.log;
  const voters = log?.configuration.voters.map(nameOf) ?? [];
  if (leader === undefined || voters.length < 2 || !voters.includes(leader)) return;
  const side = [leader];
  for (const id of random.shuffle(cluster.ids)) {
    const isQuorum = 2 * voters.filter((voter) => voter === id || side.includes(voter)).length >= voters.length;
    if (id !== leader && !isQuorum && random.chance(0.5)) side.push(id);
  }
  const members = side.flatMap((name) => cluster.memberOf(name) ?? []);
  simulation.network.partition([side, cluster.ids.filter((id) => !side.includes(id))]);
  counters.add("membership change in a minority partition");
  const ask = (): void => {
    const current = monitor.viewOf(leader)?.state.log.configuration;
    if (current === undefined) return;
    const membership = membershipOf(cluster, current, withoutNonVoters(current, members));
    if (membership.voters.length > 0) cluster.server(leader)?.service.node.changeConfiguration(membership, () => {});
  };
  const timeoutMs = electionTimeoutMs(plan.timing);
  ask();
  for (let times = 0; times < 3; times++) recovery.later(1, timeoutMs / 2, ask);
  recovery.later(3 * timeoutMs, 10 * timeoutMs, () => simulation.network.partition([]));
}

/** For a few election timeouts, blocks the leader's messages to all peers, or to all but one. */
function cutOffLeader(
  { simulation, plan, cluster, counters, random }: NemesisContext,
  recovery: Recovery,
  id: NodeId,
): void {
  const others = random.shuffle(cluster.ids.filter((other) => other !== id));
  const deaf = random.chance(0.5) ? others : others.slice(1);
  for (const other of deaf) simulation.network.block(id, other);
  counters.add("leader cut off during a membership change");
  const timeoutMs = electionTimeoutMs(plan.timing);
  recovery.later(2 * timeoutMs, 8 * timeoutMs, () => {
    for (const other of deaf) simulation.network.unblock(id, other);
  });
}

/**
 * Draws a minority of nodes that may stay down. `configurations` lists the configurations that nodes may still be
 * using, and each of them keeps a quorum without the drawn nodes. `memberOf` maps a node's name to its current member
 * id. A member whose data directory was lost counts as permanently down, because its node comes back under a new member
 * id.
 */
export function drawMinority(
  ids: readonly string[],
  configurations: readonly Configuration[],
  memberOf: (name: string) => NodeId | null,
  pick: (names: readonly string[]) => string[],
): Set<string> {
  const down = new Set<string>();
  const isUp = (member: NodeId): boolean => !down.has(nameOf(member)) && memberOf(nameOf(member)) === member;
  for (const id of pick(ids)) {
    down.add(id);
    const isEnough = configurations.every((one) => hasQuorum(one, isUp));
    if (!isEnough) down.delete(id);
  }
  return down;
}
