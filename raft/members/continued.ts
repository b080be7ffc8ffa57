/**
 * Successor clusters. A cluster *continues* another one if it was recovered from that cluster's directory
 * (`raft/admin/disk.ts`) or restored from its backup (`raft/admin/backup.ts`). The nodes of the former cluster may come back
 * with their directories, at the addresses that clients use. Only one of the two clusters may serve there.
 *
 * **Persistent state.** The directory of a successor stores the ids of all former clusters (`ClusterOrigin`). Members that join
 * copy them, and every node sends them in its helloReply. A newly bootstrapped cluster has none. A successor is *active*
 * (`isBegun`) once it has passed the checks below.
 *
 * | a node finds | where | action |
 * |---|---|---|
 * | a member of an active successor of its own cluster | at the address of one of its own members | persists the successor's id, disconnects, waits |
 * | a former cluster with a leader | at a contact, before its own cluster is active | waits: the former cluster is alive, and nothing is lost yet |
 * | another, active successor of the same cluster | at a contact, before its own cluster is active | waits |
 * | another successor, and neither is active | at a contact | the first node by name becomes active, the others wait |
 * | a former cluster without a leader, or no answer | | becomes active |
 *
 * **Edge cases:**
 * - *A test cluster restored from a backup runs next to the live original.* It has different addresses, so neither finds the
 *   other at a member's address. Only what a node finds by dialling counts, not what others claim when they connect.
 * - *The former nodes start while the new ones are down.* A node persists the id of its successor cluster. A node that has never
 *   reached the successor cannot know about it.
 * - *A cluster is recovered twice.* Each cluster stores the ids of all its predecessors, and of a successor if it knows of one.
 * - *Nodes run the first release.* They have no such ids and ignore them in a helloReply, so their behaviour is unchanged. A
 *   directory that the first release recovered has no predecessors.
 * - *A recovery is run by mistake while a majority is alive.* The new cluster waits, because it is not active yet.
 *
 * To return to the former cluster, an operator stops the new one and runs `balsa disk adopt` on each of the old directories.
 *
 * @module
 */
import { nameOf, type NodeId } from "../core/types.ts";
import { type ClusterOrigin, maxFormerIds } from "../encoding/origin_codec.ts";
import type { Meta } from "../storage/meta.ts";

/** Returns the origin of a new cluster that continues the clusters with these ids. */
export function originFrom(formerIds: readonly string[]): ClusterOrigin {
  return { isBegun: false, formerIds: [...new Set(formerIds)].filter((id) => id !== "").slice(-maxFormerIds) };
}

/** A node of another cluster that this node has reached. */
export interface ForeignNode {
  /** Its member id. */
  readonly nodeId: NodeId;
  /** Where it answered. */
  readonly address: string;
  /** Its cluster. */
  readonly clusterId: string;
  /** The predecessors of its cluster; undefined if there are none. */
  readonly origin?: ClusterOrigin | undefined;
  /** Whether it knows a leader. */
  readonly hasLeader: boolean;
  /**
   * Whether it is the leader and a majority has just confirmed that. A leader that has lost its majority takes a while
   * to notice.
   */
  readonly isConfirmed?: boolean;
}

/** Returns whether a node's cluster is an active successor of the cluster `own`. */
export function continues({ clusterId, origin }: Pick<ForeignNode, "clusterId" | "origin">, own: string): boolean {
  return own !== "" && clusterId !== own && origin?.isBegun === true && origin.formerIds.includes(own);
}

/**
 * Returns why a successor that is not active yet must wait for one of these nodes, with the next step; empty if it may
 * start.
 */
export function reasonNotToStart(
  { memberId, clusterId, origin }: Pick<Meta, "memberId" | "clusterId" | "origin">,
  foreignNodes: readonly ForeignNode[],
): string {
  const formerIds = origin?.formerIds ?? [];
  const name = nameOf(memberId);
  const blocksStart = ({ nodeId, clusterId: other, origin: otherOrigin, hasLeader }: ForeignNode): boolean => {
    if (other === "" || other === clusterId) return false;
    if (formerIds.includes(other)) return hasLeader;
    const isRelated = otherOrigin?.formerIds.some((id) => formerIds.includes(id)) === true;
    return isRelated && (otherOrigin?.isBegun === true ? hasLeader : nameOf(nodeId) < name);
  };
  const blockers = foreignNodes.filter(blocksStart);
  const found = blockers.find(({ isConfirmed }) => isConfirmed === true) ?? blockers[0];
  if (found === undefined) return "";
  const isCertain = found.isConfirmed === true;
  const what = formerIds.includes(found.clusterId)
    ? `from which this directory comes, ${isCertain ? "is" : "may be"} alive`
    : "which has the same origin and takes precedence";
  // This directory may hold the only remaining data, so advise emptying it only if the other cluster certainly works without it.
  const advice = isCertain ? `To join that cluster, start ${name} with an empty directory. ` : "";
  return `${name} waits: cluster ${found.clusterId}, ${what}: ${nameOf(found.nodeId)} at ${found.address} is in it. ` +
    `${advice}To continue with this cluster, stop those nodes first`;
}

/**
 * Returns the message of a member whose cluster has a successor. `leads` describes the successor's leader, if known;
 * `own` is this member's address.
 */
export function continuedText({ memberId, clusterId }: Meta, next: ForeignNode, leads: string, own: string): string {
  const name = nameOf(memberId);
  const place = `${nameOf(next.nodeId)} at ${next.address}`;
  const state = leads === "" ? "" : ` (${leads})`;
  return `${name} waits: these nodes are in two clusters. ${place} is in ${next.clusterId}, which continues ${clusterId}, the cluster of ` +
    `${name}${state}. Start ${name} with an empty directory, then run: balsa member add ${name} ${own || "HOST:PORT"}`;
}
