/**
 * The members of a cluster, from the leader's description of itself.
 *
 * @module
 */
import { markOf } from "../../core/configuration.ts";
import { nameOf } from "../../core/types.ts";
import type { About, NodeClient } from "../shared/protocol.ts";

/** One member of a cluster. */
export interface Member {
  /** The node's name. */
  readonly name: string;
  /** Its address, `HOST:PORT`. */
  readonly address: string;
  /** The member's role. A learner receives the log, and votes once it has caught up, unless it is a non-voter. */
  readonly role: "voter" | "learner";
  /** Present for a learner that was added with `voter: false`, until {@link MembersClient.promote}. */
  readonly isNonVoter?: true;
  /** Whether it is the leader. */
  readonly isLeader: boolean;
  /** Whether the leader has heard from it within the last election timeout. */
  readonly isHeard: boolean;
  /** Highest log index known to be replicated on the member. */
  readonly matchIndex: number;
  /** The member id, which identifies the member's data directory. */
  readonly id: string;
}

/** The members of a cluster, as seen by the leader. */
export interface MemberList {
  /** The cluster's name. */
  readonly clusterName: string;
  /** The id of the cluster. */
  readonly clusterId: string;
  /** Highest committed index. */
  readonly commitIndex: number;
  /** The members. */
  readonly members: readonly Member[];
}

/** Throws if the node has no configuration yet. */
export function listOf(node: NodeClient, about: About): MemberList {
  const { clusterName, clusterId, nodeId } = node.hello;
  const { configuration, commitIndex, progress } = about;
  if (configuration === null) throw new Error(about.waiting);
  const members = [...configuration.addresses].map(([id, address]): Member => {
    const known = progress.find((one) => one.id === id);
    const isLeader = id === nodeId;
    return {
      name: nameOf(id),
      address,
      id,
      isLeader,
      role: configuration.voters.includes(id) ? "voter" : "learner",
      ...markOf(configuration, id),
      isHeard: isLeader || known?.isHeard === true,
      matchIndex: isLeader ? commitIndex : known?.matchIndex ?? 0,
    };
  });
  return { clusterName, clusterId, commitIndex, members };
}
