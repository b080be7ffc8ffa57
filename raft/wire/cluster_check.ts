/**
 * Checks which cluster has answered a dial. An address is not an identity: beyond a tunnel, or once an address has been
 * reused, a node of another cluster may answer there. So every client's dial must say which cluster it expects.
 *
 * @module
 */
import type { ClusterOrigin } from "../common/encoding/origin_codec.ts";
import type { HelloReply } from "./hello.ts";
import type { Network } from "../common/ports/network.ts";
import type { Clock } from "../common/ports/clock.ts";

/** A server's cluster, as reported in the handshake. */
export interface ServerCluster {
  /** The cluster's id. It is empty while the server is not in a cluster. */
  readonly clusterId: string;
  /** The clusters from whose data this cluster was recovered or restored. */
  readonly origin?: ClusterOrigin | undefined;
}

/** Returns why the server that has answered at `address` must not be used, or null. Never rejects. */
export type ClusterCheck = (server: HelloReply, address: string) => string | null | Promise<string | null>;

/** The options of a dial that concern the check. */
export interface CheckedDial {
  /**
   * A server that fails this check counts as unreachable, and gets no request. Pass null only if the user named this
   * very server, or if the caller checks its cluster or member id afterwards.
   */
  readonly cluster: ClusterCheck | null;
  /** Aborts the dial, which then rejects. */
  readonly signal?: AbortSignal | undefined;
}

/** What every dial of a client needs. */
export interface DialContext {
  readonly network: Network;
  readonly clock: Clock;
  /** The cluster's name; any name is accepted if omitted. */
  readonly clusterName?: string;
  /** Aborts the dials and their requests. */
  readonly signal?: AbortSignal | undefined;
}

/** Whether a server is in the cluster `id` or in a successor of it. An empty `id` means unknown, and matches all. */
export function isSameOrSuccessor({ clusterId, origin }: ServerCluster, id: string): boolean {
  return id === "" || id === clusterId || origin?.formerIds.includes(id) === true;
}

/**
 * Whether two clusters are related. They are related if they are the same cluster, if one was recovered or restored
 * from the other, or if both descend from a third cluster. Such clusters decide among themselves which of them serves
 * clients; see `members/discovery/continued.ts`.
 */
export function areRelated(one: ServerCluster, other: ServerCluster): boolean {
  return [other.clusterId, ...other.origin?.formerIds ?? []].some((id) => isSameOrSuccessor(one, id));
}

/**
 * Whether a server has joined a cluster since its handshake, given a later answer. Every check of its cluster relies on
 * the handshake, so such a connection is of no use.
 */
export function isStaleHandshake({ clusterId }: ServerCluster, isInClusterNow: boolean): boolean {
  return clusterId === "" && isInClusterNow;
}

/** Admits only the cluster `id`. An empty `id` means unknown, and admits all. */
export function inCluster(id: string): ClusterCheck {
  return (server, address) => id === "" || id === server.clusterId ? null : describeForeign(server, address);
}

/** Says that the server at `address` is not in the expected cluster. */
export function describeForeign({ clusterId }: ServerCluster, address: string): string {
  if (clusterId === "") return `${address} is in no cluster yet`;
  return `${address} is in another cluster (${clusterId}), not the one that this client uses`;
}

/** Says that a client's cluster or sharded store, `own`, was replaced by `other`. */
export function replacedMessage(own: string, other: string, addresses: readonly string[]): string {
  return `this client uses ${own}, but ${other} now answers at ${addresses.join(", ")}. If that is intended, restart ` +
    "the client. Otherwise start the nodes on their former data directories, or restore a backup";
}
