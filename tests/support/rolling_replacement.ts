/**
 * Replaces the servers of a simulated cluster with new servers at other addresses.
 *
 * @module
 */
import { MembersClient } from "../../raft/mod.ts";
import type { Server, SimulatedCluster } from "./simulated_cluster.ts";

/** Tracks the members of a cluster while they are replaced one at a time. */
export class RollingReplacement<S extends Server, Options, Client, ClientOptions> {
  readonly #cluster: SimulatedCluster<S, Options, Client, ClientOptions>;
  readonly #members: Set<string>;
  #started: number;

  constructor(cluster: SimulatedCluster<S, Options, Client, ClientOptions>) {
    this.#cluster = cluster;
    this.#members = new Set(cluster.ids);
    this.#started = cluster.ids.length;
  }

  /** The addresses of the current members. */
  get addresses(): string[] {
    return [...this.#members].map((id) => this.#cluster.address(id));
  }

  /**
   * Adds a new server and removes the member `id`. The removed member's machine then loses power, unless `staysUp` is
   * true.
   */
  async replace(id: string, staysUp = false): Promise<void> {
    const cluster = this.#cluster;
    const operator = new MembersClient(this.addresses, cluster.platform("operator"));
    const next = `n${++this.#started}`;
    await cluster.start(next, { join: this.addresses });
    await operator.add(next, cluster.address(next));
    await operator.remove(id);
    this.#members.add(next).delete(id);
    if (!staysUp) cluster.kill(id, "power");
  }
}
