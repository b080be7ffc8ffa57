/**
 * A load that only the leader's machine can keep up with. A majority's lag must stay bounded.
 *
 * @module
 */
import { quorumMin } from "../../../raft/core/configuration.ts";
import { nameOf, type NodeId } from "../../../raft/core/types.ts";
import type { Callers } from "./callers.ts";
import type { LayersCluster } from "./cluster.ts";
import type { LayersContext } from "./machine.ts";

const leaderMs = 40;
const followerMs = 160;
const loadMs = 12_000;

/** What the lag may exceed half the timeout by: the margin for reports, and the time to measure a new pace. */
const toleranceMs = 3_000;

/** Runs the load on a healed cluster whose members have caught up. */
export async function checkSlowFollowers(
  context: LayersContext,
  cluster: LayersCluster,
  callers: Callers,
): Promise<void> {
  const { simulation, plan, history, counters } = context;
  const name = cluster.leader() ?? "";
  const leader = cluster.awake(name);
  if (leader === undefined) return;
  // A member that has lost its disk is down until it has been replaced, and a voter that is down limits no leader.
  const isUp = (id: NodeId): boolean => cluster.awake(nameOf(id))?.node.id === id;
  if (!leader.node.status().configuration.voters.every(isUp)) return;
  for (const [id, { machine }] of cluster.programs) machine.applyMs = id === name ? leaderMs : followerMs;
  const endMs = simulation.nowMs + loadMs;
  while (simulation.nowMs < endMs) {
    if (!await callers.write(name)) await simulation.sleep(leaderMs);
  }
  const { configuration, commitIndex } = leader.node.status();
  const appliedIndex = quorumMin(configuration, (id) => cluster.awake(nameOf(id))?.node.appliedIndex ?? Infinity);
  const lagMs = (commitIndex - appliedIndex) * followerMs;
  if (lagMs > plan.timeoutMs / 2 + toleranceMs) history.fail("liveness", `a majority lags by ${lagMs} ms`);
  counters.add("lag of slow followers checked");
  for (const { machine } of cluster.programs.values()) machine.applyMs = null;
}
