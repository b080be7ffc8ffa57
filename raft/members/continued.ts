/**
 * Successor clusters. A *successor* is a new cluster that starts with the data of a *former* cluster, its
 * *predecessor*. It is either recovered from a data directory (`raft/rsm/admin/disk.ts`) or restored from a backup
 * (`raft/rsm/admin/backup.ts`). In the code, a successor *continues* its predecessor. The nodes of the former cluster may
 * come back with their old data, at the addresses that clients use. Only one of the two clusters may serve clients at
 * those addresses.
 *
 * **Persistent state.** Each node of a successor cluster stores the ids of all former clusters (`ClusterOrigin`).
 * Joining members copy these ids, and every node sends them in its handshake reply (helloReply). A newly bootstrapped
 * cluster has no former clusters. A successor is *active* (`isBegun`) once it has passed the checks below; only then
 * does it serve clients. A node makes these checks by dialling its *contacts*: the nodes that its operator named, and
 * the members in its configuration.
 *
 * While a successor is not active, each of its nodes dials its contacts and acts as follows:
 *
 * | the node finds | what the node does |
 * |---|---|
 * | a former cluster that has a leader | waits, because the former cluster still works and nothing is lost yet |
 * | another successor of the same former cluster, active and with a leader | waits |
 * | another successor of the same former cluster, not active | waits if the other node's name sorts before its own |
 * | anything else, such as a former cluster without a leader, or no answer | activates its cluster |
 *
 * A node of a former cluster may dial one of its fellow members, and reach a node of an active successor at that
 * address. The dialling node then persists the successor's id, disconnects from its peers and waits.
 *
 * **Edge cases:**
 * - *A test cluster restored from a backup runs next to the live original.* The two clusters have different addresses,
 *   so a node that dials its fellow members never reaches the other cluster. A node only acts on what it finds by
 *   dialling. It ignores what other nodes claim when they connect to it.
 * - *The former nodes start while the successor is down.* A node that has reached the successor before still waits,
 *   because it has persisted the successor's id. Any other node cannot know that a successor exists.
 * - *A cluster is recovered twice.* Each cluster stores the ids of all its predecessors, and the id of its successor if
 *   it knows of one.
 * - *Nodes run early 0.1.* Such nodes store none of these ids and ignore them in a helloReply,
 *   so their behaviour is unchanged. A cluster that was recovered with that release has no recorded predecessors.
 * - *A recovery is run by mistake while a majority is alive.* The new cluster is not active yet, so it waits when it
 *   finds that the former cluster has a leader.
 *
 * To return to the former cluster, an operator stops the new one and runs `balsa disk adopt` on each of the old directories.
 *
 * @module
 */
import { nameOf, type NodeId } from "../core/types.ts";
import { type ClusterOrigin, maxFormerIds } from "../common/encoding/origin_codec.ts";
import type { Meta } from "../storage/meta.ts";

/** Returns the `ClusterOrigin` of a new successor, not active yet, whose predecessors have these ids. */
export function originFrom(formerIds: readonly string[]): ClusterOrigin {
  return { isBegun: false, formerIds: [...new Set(formerIds)].filter((id) => id !== "").slice(-maxFormerIds) };
}

/** A node of another cluster that this node has reached. */
export interface ForeignNode {
  /** Its member id. */
  readonly nodeId: NodeId;
  /** The address at which the node answered. */
  readonly address: string;
  /** The id of the node's cluster. */
  readonly clusterId: string;
  /** The predecessors of its cluster; undefined if there are none. */
  readonly origin?: ClusterOrigin | undefined;
  /** Whether it knows a leader. */
  readonly hasLeader: boolean;
  /**
   * Whether the node is the leader and a majority has just confirmed its leadership. The confirmation is needed because
   * a leader that has lost its majority takes a while to notice.
   */
  readonly isConfirmed?: boolean;
}

/** Returns whether a node's cluster is an active successor of the cluster `own`. */
export function continues({ clusterId, origin }: Pick<ForeignNode, "clusterId" | "origin">, own: string): boolean {
  return own !== "" && clusterId !== own && origin?.isBegun === true && origin.formerIds.includes(own);
}

/**
 * Checks whether one of `foreignNodes` prevents this node from activating its cluster. Returns a message with the
 * reason and the operator's next step, or an empty string if the successor may start.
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
    ? `its data comes from cluster ${found.clusterId}, which ${isCertain ? "is still" : "may still be"} running`
    : `cluster ${found.clusterId} was recovered or restored from the same cluster as ${name}, and takes precedence`;
  // This directory may hold the only remaining data, so advise emptying it only if the other cluster certainly has a
  // working majority.
  const advice = isCertain ? `To join that cluster, start ${name} with an empty directory. ` : "";
  return `${name} waits: ${what}. ${nameOf(found.nodeId)} at ${found.address} is a member of that cluster. ` +
    `${advice}To use ${name}'s own cluster, first stop the nodes of cluster ${found.clusterId}`;
}

/**
 * Returns the message for a member whose cluster has a successor. `next` is a node of the successor. `leads` describes
 * the successor's leader, if known. `own` is this member's address.
 */
export function continuedText({ memberId, clusterId }: Meta, next: ForeignNode, leads: string, own: string): string {
  const name = nameOf(memberId);
  const place = `${nameOf(next.nodeId)} at ${next.address}`;
  const state = leads === "" ? "" : ` (${leads})`;
  return `${name} waits: these nodes are in two clusters. ${name} is in cluster ${clusterId}, which has been replaced. ` +
    `${place} is in the new cluster, ${next.clusterId}${state}. ` +
    `Start ${name} with an empty directory, then run: balsa member add ${name} ${own || "HOST:PORT"}`;
}
