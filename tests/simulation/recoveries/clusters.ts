/**
 * The clusters of a bad day: which one continues which, who serves, and what each must have. Clients must never be served by a
 * cluster and then by a former one, and no cluster may begin that no operator knows of.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../violation.ts";

/** A former cluster serves at most so much longer than the one that continues it has been led, in milliseconds. */
const longestBothMs = 3_000;

/** A cluster that was founded, recovered or restored. */
interface Cluster {
  readonly id: string;
  /** The cluster that it continues; null for the first one. */
  readonly former: Cluster | null;
  /** Writes of former clusters that ended up to this one must be in it; see {@link Writes.ended}. */
  readonly keeps: number;
  /** Since when it has had a leader without a break, in milliseconds; Infinity while it has none. */
  ledSinceMs: number;
  /** Whether it has served a client. */
  hasServed: boolean;
}

export class Clusters {
  readonly #simulation: Simulation;
  readonly #known = new Map<string, Cluster>();
  /** Whether nodes of different clusters cannot reach each other: then each can only go on. */
  #areApart = false;

  /** None is known. */
  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  /** An operator has made a cluster, or has been told of the first one. */
  add(id: string, formerId: string | null, keeps = 0): void {
    const former = formerId === null ? null : this.#get(formerId);
    this.#known.set(id, { id, former, keeps, ledSinceMs: Infinity, hasServed: false });
  }

  /** Whether a cluster is known. */
  has(id: string): boolean {
    return this.#known.has(id);
  }

  /** From now on nodes of different clusters can reach each other, or cannot. */
  set areApart(areApart: boolean) {
    this.#areApart = areApart;
    for (const cluster of this.#known.values()) cluster.ledSinceMs = Infinity;
  }

  /** Notes which clusters have a leader now. Throws a {@link Violation} if there is one that no operator has made. */
  led(ids: ReadonlySet<string>): void {
    for (const id of ids) this.#get(id);
    for (const cluster of this.#known.values()) {
      if (!ids.has(cluster.id)) cluster.ledSinceMs = Infinity;
      else cluster.ledSinceMs = Math.min(cluster.ledSinceMs, this.#simulation.nowMs);
    }
  }

  /**
   * A client was served by a cluster; before that it was served by `formerId`, "" for none. Throws a {@link Violation} if it was led
   * back or astray, or if a cluster that continues this one has been there for long.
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
      if (nowMs - later.ledSinceMs < longestBothMs) continue;
      throw new Violation(
        "clusters",
        `${client} was served by cluster ${id}, while ${later.id}, which continues it, lives`,
      );
    }
  }

  /**
   * Whether a write must be in a cluster: it was acknowledged by `id`, as the `endedAt`th one, and no operator was told that it
   * may be lost.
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
    throw new Violation("clusters", `there is a cluster ${id || "without an id"}, and no operator has made one`);
  }
}

/** Whether a cluster is the one with an id, or continues it. */
function isPartOf(cluster: Cluster, id: string): boolean {
  for (let one: Cluster | null = cluster; one !== null; one = one.former) if (one.id === id) return true;
  return false;
}
