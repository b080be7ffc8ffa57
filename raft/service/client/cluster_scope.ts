/**
 * Ties identifiers to the cluster that issued them.
 *
 * A client can outlive its cluster: an operator rebuilds it at the same addresses, or restores a backup a second time.
 * Sessions, fencing tokens, leases and watch positions of the former cluster mean nothing there, or mean something else. They
 * stay valid only in a cluster that continues theirs (`members/continued.ts`), which has skipped every number that was lost.
 *
 * @module
 */
import type { ClusterOrigin } from "../../encoding/origin_codec.ts";

/** A server's cluster, as in its reply to the hello. */
export interface ServerCluster {
  /** Empty while the server is in no cluster. */
  readonly clusterId: string;
  /** The clusters that it continues. */
  readonly origin?: ClusterOrigin | undefined;
}

/**
 * The cluster in which a series of calls is valid, such as acquiring, renewing and releasing a lock. The first answer
 * determines the cluster. A later call with this scope is not sent to an unrelated one, and fails instead.
 *
 * @internal
 */
export class ClusterScope {
  /** Empty before the first answer. */
  #clusterId = "";
  #isReplaced = false;

  /** Whether a server was found in an unrelated cluster. */
  get isReplaced(): boolean {
    return this.#isReplaced;
  }

  /** Whether identifiers of this scope are valid at a server. If they are not, the scope counts as replaced. */
  admits({ clusterId, origin }: ServerCluster): boolean {
    const own = this.#clusterId;
    const isValid = own === "" || own === clusterId || origin?.formerIds.includes(own) === true;
    this.#isReplaced ||= !isValid;
    return isValid;
  }

  /** Moves the scope to the cluster of a server that it admits. */
  enter({ clusterId }: ServerCluster): void {
    if (clusterId !== "") this.#clusterId = clusterId;
  }
}

/** The reason for calls that fail because their cluster is gone. */
export const replacedMessage = "the cluster was replaced by another one at the same addresses";
