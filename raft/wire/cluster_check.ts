/**
 * Checks which cluster has answered a dial. An address is not an identity: beyond a tunnel, or once an address has been
 * reused, a node of another cluster may answer there. So every client's dial must say which cluster it expects.
 *
 * @module
 */
import type { ClusterOrigin } from "../common/encoding/origin_codec.ts";
import type { HelloReply } from "./hello.ts";

/** A server's cluster, as reported in the handshake. */
export interface ServerCluster {
  /** The cluster's id. It is empty while the server is not in a cluster. */
  readonly clusterId: string;
  /** The clusters from whose data this cluster was recovered or restored. */
  readonly origin?: ClusterOrigin | undefined;
}

/** Returns whether the server that has answered at `address` may be used. */
export type ClusterCheck = (server: HelloReply, address: string, signal?: AbortSignal) => boolean | Promise<boolean>;

/** The options of a dial that concern the check. */
export interface CheckedDial {
  /**
   * A server that fails this check counts as unreachable, and gets no request. Pass null only if the user gave the
   * address, or if the caller compares cluster ids or member ids itself.
   */
  readonly cluster: ClusterCheck | null;
  /** Aborts the dial, which then rejects. */
  readonly signal?: AbortSignal | undefined;
}

/** Whether a server is in the cluster `id` or in a successor of it. An empty `id` means unknown, and matches all. */
export function isSameOrSuccessor({ clusterId, origin }: ServerCluster, id: string): boolean {
  return id === "" || id === clusterId || origin?.formerIds.includes(id) === true;
}

/** Admits only the cluster `id`. An empty `id` means unknown, and admits all. */
export function inCluster(id: string): ClusterCheck {
  return ({ clusterId }) => id === "" || id === clusterId;
}

/** Returns why the server at `address` must not be used, or null. Never rejects. */
export async function whyForeign(server: HelloReply, address: string, dial: CheckedDial): Promise<string | null> {
  if (!dial.cluster) return null;
  const isAdmitted = await dial.cluster(server, address, dial.signal);
  return isAdmitted ? null : describeForeign(server, address);
}

/** Says that the server at `address` is not in the expected cluster. */
export function describeForeign({ clusterId }: ServerCluster, address: string): string {
  if (clusterId === "") return `${address} is in no cluster yet`;
  return `${address} is in another cluster (${clusterId}), not the one that this client uses`;
}
