/**
 * Clusters that continue others: recovered from a directory (`raft/admin/disk.ts`), or restored from a backup (`raft/admin/backup.ts`). The nodes of the
 * former cluster may come back with their directories, at the addresses that clients have. Only one of the two may serve there.
 *
 * **What a node knows.** The directory of such a cluster has the ids of all former ones (`ClusterOrigin`). Members that join copy
 * them, and every node tells them in its helloReply. A founded cluster has none.
 *
 * | meets | at | does |
 * |---|---|---|
 * | a member of a cluster that has begun and continues its own | the address of a member of its own | writes that down, falls silent, waits |
 * | a former cluster with a leader | a contact, before its own has begun | waits: nothing is lost yet, and the old one lives |
 * | another cluster that continues the same one, and has begun | a contact, before its own has begun | waits |
 * | the same, and neither has begun | a contact | the first by name begins, the others wait |
 * | a former cluster without a leader, or no answer | | begins |
 *
 * **What would break it**, and why it does not:
 * - *A test cluster from a backup, beside the living original.* It has other addresses, so neither finds the other at the address of
 *   a member. What others claim when they connect does not count, only what a node finds where it dials.
 * - *The former nodes start while the new ones are down.* What they once found is written down. If they never met, they cannot know.
 * - *A cluster recovered twice.* Each one has the ids of all before it, and of one that is known to continue it.
 * - *Nodes of the first release.* They have no such ids, and skip them in a helloReply: they behave as ever. A directory that the first
 *   release recovered continues nothing.
 * - *A recovery by mistake, while a majority lives.* It waits, as it has not begun.
 *
 * An operator who wants the former cluster back stops the new one, and runs `balsa disk adopt` on each of the old directories.
 *
 * @module
 */
import { nameOf, type NodeId } from "../core/types.ts";
import { type ClusterOrigin, maxFormerIds } from "../encoding/origin_codec.ts";
import type { Meta } from "../storage/meta.ts";

/** Returns the origin of a new cluster that continues these. */
export function originFrom(formerIds: readonly string[]): ClusterOrigin {
  return { isBegun: false, formerIds: [...new Set(formerIds)].filter((id) => id !== "").slice(-maxFormerIds) };
}

/** A node of another cluster, as this one has found it. */
export interface ForeignNode {
  /** Its member id. */
  readonly nodeId: NodeId;
  /** Where it answered. */
  readonly address: string;
  /** Its cluster. */
  readonly clusterId: string;
  /** The clusters that its own continues; undefined if there are none. */
  readonly origin?: ClusterOrigin | undefined;
  /** Whether it knows a leader. */
  readonly hasLeader: boolean;
  /** Whether it leads, and a majority has just confirmed that. A leader that has lost its majority takes a while to notice. */
  readonly isConfirmed?: boolean;
}

/** Whether a node's cluster continues this one, and has begun. */
export function continues({ clusterId, origin }: Pick<ForeignNode, "clusterId" | "origin">, own: string): boolean {
  return own !== "" && clusterId !== own && origin?.isBegun === true && origin.formerIds.includes(own);
}

/** Returns why a cluster that has not begun must wait for one of these nodes, with the next step; empty if it may begin. */
export function whyNotBegin(
  { memberId, clusterId, origin }: Pick<Meta, "memberId" | "clusterId" | "origin">,
  strangers: readonly ForeignNode[],
): string {
  const formerIds = origin?.formerIds ?? [];
  const name = nameOf(memberId);
  const blocksStart = ({ nodeId, clusterId: other, origin: its, hasLeader }: ForeignNode): boolean => {
    if (other === "" || other === clusterId) return false;
    if (formerIds.includes(other)) return hasLeader;
    const isRelated = its?.formerIds.some((id) => formerIds.includes(id)) === true;
    return isRelated && (its?.isBegun === true ? hasLeader : nameOf(nodeId) < name);
  };
  const obstacles = strangers.filter(blocksStart);
  const found = obstacles.find(({ isConfirmed }) => isConfirmed === true) ?? obstacles[0];
  if (found === undefined) return "";
  const isCertain = found.isConfirmed === true;
  const what = formerIds.includes(found.clusterId)
    ? `from which this directory comes, ${isCertain ? "is" : "may be"} alive`
    : "which has the same origin and goes first";
  // This directory may be all that is left: the advice to empty it must wait until the others certainly do without.
  const way = isCertain ? `To take part there, start ${name} with an empty directory. ` : "";
  return `${name} waits: cluster ${found.clusterId}, ${what}: ${
    nameOf(found.nodeId)
  } at ${found.address} is in it. ${way}To go on with this one, stop those nodes first`;
}

/**
 * Returns what a member says whose cluster is continued by another. `leads` names the leader there, if it is known; `own` is this
 * member's address.
 */
export function continuedText({ memberId, clusterId }: Meta, next: ForeignNode, leads: string, own: string): string {
  const name = nameOf(memberId);
  const place = `${nameOf(next.nodeId)} at ${next.address}`;
  const state = leads === "" ? "" : ` (${leads})`;
  return `${name} waits: these nodes are in two clusters. ${place} is in ${next.clusterId}, which continues ${clusterId}, the one of ` +
    `${name}${state}. Start ${name} with an empty directory, then run: balsa member add ${name} ${own || "HOST:PORT"}`;
}
