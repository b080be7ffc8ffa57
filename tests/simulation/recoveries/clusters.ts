/**
 * Tracks the clusters of the disaster recovery scenario. Each recovery or restore creates a new cluster with a new id,
 * which is the *successor* of the cluster that the data came from. This module records that lineage, which clusters
 * serve clients, and which writes each cluster must contain.
 *
 * A client must never be served by a cluster and then by that cluster's predecessor, and every cluster that appears
 * must have been created by the operator.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";

/** How long a former cluster may keep serving after its successor has elected a leader, in milliseconds. */
const maxOverlapMs = 3_000;

/** A cluster that was bootstrapped, recovered or restored. */
interface Cluster {
  readonly id: string;
  /** The predecessor; null for the first cluster. */
  readonly former: Cluster | null;
  /**
   * Writes are numbered in the order in which they complete (see `Clients.ended`). The cluster must contain the writes
   * that its predecessors acknowledged, up to this number. Later writes may have been lost in the disaster.
   */
  readonly keeps: number;
  /**
   * The time in milliseconds since which the cluster has continuously had a leader. It is Infinity while the cluster
   * has no leader.
   */
  ledSinceMs: number;
  /** Whether the cluster has served a client. */
  hasServed: boolean;
}

export class Clusters {
  readonly #simulation: Simulation;
  readonly #known = new Map<string, Cluster>();
  /** Whether the clusters are partitioned from each other, in which case both may keep serving. */
  #areApart = false;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  /** Registers the initial cluster, or one that the operator has created. */
  add(id: string, formerId: string | null, keeps = 0): void {
    const former = formerId === null ? null : this.#get(formerId);
    this.#known.set(id, { id, former, keeps, ledSinceMs: Infinity, hasServed: false });
  }

  /** Whether a cluster is known. */
  has(id: string): boolean {
    return this.#known.has(id);
  }

  /** Records whether the clusters are now partitioned from each other. */
  set areApart(areApart: boolean) {
    this.#areApart = areApart;
    for (const cluster of this.#known.values()) cluster.ledSinceMs = Infinity;
  }

  /**
   * Records which clusters have a leader. Throws a {@link Violation} if one of these clusters was not created by the
   * operator.
   */
  led(ids: ReadonlySet<string>): void {
    for (const id of ids) this.#get(id);
    for (const cluster of this.#known.values()) {
      if (!ids.has(cluster.id)) cluster.ledSinceMs = Infinity;
      else cluster.ledSinceMs = Math.min(cluster.ledSinceMs, this.#simulation.nowMs);
    }
  }

  /**
   * Records that cluster `id` served a client that was last served by `formerId` ("" for none). Throws a
   * {@link Violation} if `id` is neither `formerId` nor a successor of `formerId`, or if a successor of `id` has
   * already had a leader for `maxOverlapMs`.
   */
  served(client: string, id: string, formerId: string): void {
    const cluster = this.#get(id);
    cluster.hasServed = true;
    if (formerId !== "" && !isPartOf(cluster, formerId)) {
      throw new Violation("clusters", `${client} was served by cluster ${formerId}, and then by ${id}`);
    }
    const { nowMs } = this.#simulation;
    if (this.#areApart) return;
    for (const later of this.#known.values()) {
      if (later === cluster || !later.hasServed || !isPartOf(later, id)) continue;
      if (nowMs - later.ledSinceMs < maxOverlapMs) continue;
      throw new Violation(
        "clusters",
        `${client} was served by cluster ${id}, while its successor ${later.id} is running`,
      );
    }
  }

  /**
   * Returns whether cluster `last` must contain write number `endedAt`, which cluster `id` acknowledged. The write is
   * required unless a recovery or restore in between was allowed to lose it (see `Cluster.keeps`).
   */
  mustHave(last: string, id: string, endedAt: number): boolean {
    for (let cluster: Cluster | null = this.#get(last); cluster !== null; cluster = cluster.former) {
      if (cluster.id === id) return true;
      if (endedAt > cluster.keeps) return false;
    }
    return false;
  }

  #get(id: string): Cluster {
    const cluster = this.#known.get(id);
    if (cluster !== undefined) return cluster;
    throw new Violation("clusters", `the operator did not create the cluster ${id || "without an id"}`);
  }
}

/** Returns whether `cluster` has the given id or descends from the cluster with that id. */
function isPartOf(cluster: Cluster, id: string): boolean {
  for (let one: Cluster | null = cluster; one !== null; one = one.former) if (one.id === id) return true;
  return false;
}
