/**
 * Cuts links between nodes, and between nodes and clients.
 *
 * @module
 */
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import { drawBlockMode, type FaultContext } from "./nemesis_context.ts";
import type { Recovery } from "./recovery.ts";

/** A link from one node to another, in one direction. */
export type Link = readonly [from: NodeId, to: NodeId];

/** Returns the links between `id` and each of `others`, in both directions. */
export function around(id: NodeId, others: readonly NodeId[]): Link[] {
  return others.flatMap((other): Link[] => [[id, other], [other, id]]);
}

/** Cuts some links for a while. */
export function inflictPartition(context: FaultContext, recovery: Recovery): void {
  const { plan, cluster, random } = context;
  switch (random.pick(plan.faults.partitionKinds)) {
    case "isolate":
      return isolate(context, recovery, random.pick(cluster.ids));
    case "isolateLeader":
      return isolate(context, recovery, cluster.leader() ?? random.pick(cluster.ids));
    case "groups":
      return split(context, recovery);
    case "oneWay":
      return cutOneWay(context, recovery);
    case "partial":
      return cutPartially(context, recovery);
  }
}

function isolate(context: FaultContext, recovery: Recovery, id: NodeId): void {
  const { simulation, counters, random } = context;
  counters.add("node cut off");
  if (random.chance(0.6)) isolateFromPeers(context, recovery, id);
  else {
    simulation.network.disconnect(id, drawBlockMode(random));
    recovery.later(200, 15_000, () => simulation.network.reconnect(id));
  }
}

/**
 * Cuts a node off from its peers, but not from clients. The cut affects inbound messages, outbound messages or both. In
 * "late" mode, the node's outbound messages are blocked, and its inbound messages are delayed by up to an election
 * timeout.
 */
function isolateFromPeers(
  { simulation, plan, cluster, readers, counters, random }: FaultContext,
  recovery: Recovery,
  id: NodeId,
): void {
  const { network } = simulation;
  const timeoutMs = electionTimeoutMs(plan.timing);
  const mode = drawBlockMode(random);
  const way = random.pick(["deaf", "mute", "both", "both", "late"] as const);
  const others = cluster.ids.filter((other) => other !== id);
  const cut: [NodeId, NodeId][] = [
    ...(way === "mute" || way === "late" ? [] : others.map((other): [NodeId, NodeId] => [other, id])),
    ...(way === "deaf" ? [] : others.map((other): [NodeId, NodeId] => [id, other])),
  ];
  if (way === "late") {
    for (const other of others) network.setLinkLatency(other, id, { minMs: timeoutMs / 4, maxMs: timeoutMs });
  }
  const block = (): void => {
    for (const [from, to] of cut) network.block(from, to, mode);
  };
  // Block later, so that delayed replies are already in flight when the node's requests stop getting through.
  if (way === "late") recovery.later(0, timeoutMs / 2, block);
  else block();
  counters.add("node cut off from its peers only");
  readers?.doubt(id);
  recovery.later(timeoutMs / 2, random.chance(0.8) ? 5 * timeoutMs : 15_000, () => {
    for (const [from, to] of cut) network.unblock(from, to);
    for (const other of others) network.setLinkLatency(other, id, null);
  });
}

function split({ simulation, cluster, counters, random }: FaultContext, recovery: Recovery): void {
  const shuffled = random.shuffle(cluster.ids);
  const cut = 1 + random.integer(shuffled.length - 1);
  simulation.network.partition([shuffled.slice(0, cut), shuffled.slice(cut)], drawBlockMode(random));
  counters.add("partition into groups");
  recovery.later(200, 15_000, () => simulation.network.partition([]));
}

function cutOneWay({ simulation, cluster, workload, counters, random }: FaultContext, recovery: Recovery): void {
  const from = random.pick(cluster.ids);
  const to = random.pick(workload !== undefined && random.chance(0.2) ? workload.clients : cluster.ids);
  simulation.network.block(from, to, drawBlockMode(random));
  counters.add("link cut one way");
  recovery.later(200, 15_000, () => simulation.network.unblock(from, to));
}

/** Cuts random pairs of nodes off from each other. Each pair is cut independently, so any topology can result. */
function cutPartially({ simulation, cluster, counters, random }: FaultContext, recovery: Recovery): void {
  const mode = drawBlockMode(random);
  const share = random.next();
  const cut: [NodeId, NodeId][] = [];
  cluster.ids.forEach((from, position) => {
    for (const to of cluster.ids.slice(position + 1)) {
      if (random.chance(share)) cut.push([from, to], [to, from]);
    }
  });
  for (const [from, to] of cut) simulation.network.block(from, to, mode);
  counters.add("links cut partially");
  recovery.later(200, 15_000, () => {
    // Unblock the links one by one, in random order.
    for (const [from, to] of random.shuffle(cut)) simulation.network.unblock(from, to);
  });
}

/**
 * Cuts the leader's links briefly and repeatedly: either all links, a single link, or only the inbound links. Open
 * connections close and new connections are refused, as if the process had died.
 */
export function flapLinks(context: FaultContext, recovery: Recovery): void {
  const { simulation: { network }, plan, cluster, readers, counters, random } = context;
  const timeoutMs = electionTimeoutMs(plan.timing);
  const way = random.pick(["all", "all", "one", "towards"] as const);
  const mode = random.pick(["finish", "finish", "reset"] as const);
  const flap = (left: number): void => {
    const id = cluster.leader() ?? random.pick(cluster.ids);
    const others = cluster.ids.filter((other) => other !== id);
    const all = around(id, way === "one" ? others.slice(0, 1) : others);
    const cut = way === "towards" ? all.filter(([, to]) => to === id) : all;
    for (const [from, to] of cut) network.block(from, to, mode);
    counters.add("links flapping");
    readers?.doubt(id);
    recovery.later(1, timeoutMs, () => {
      for (const [from, to] of cut) network.unblock(from, to);
      if (left > 0) recovery.later(timeoutMs / 4, 3 * timeoutMs, () => flap(left - 1));
    });
  };
  flap(random.integer(4));
}
