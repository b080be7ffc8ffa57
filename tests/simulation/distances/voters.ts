/**
 * Runs production servers with the default timing in a simulation, and measures how long the election takes after their
 * leader loses power.
 *
 * @module
 */
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

/** Resolution of the measured times, in milliseconds. */
const pollMs = 5;
/** Timeout in milliseconds for an election, or for all nodes to catch up. Exceeding it is a liveness violation. */
const timeoutMs = 60_000;

/** One election. */
export interface Election {
  /** Number of terms that the election took. It is 1 if the first candidate won. */
  readonly terms: number;
  /** Time in milliseconds from the loss of the old leader to the election of the new leader. */
  readonly tookMs: number;
}

/** A cluster of the voters n1, n2, … */
export class Voters {
  readonly names: readonly string[];
  readonly peers: Readonly<Record<string, string>>;
  readonly #simulation: Simulation;
  readonly #cluster: KvCluster;

  constructor(simulation: Simulation, count: number) {
    this.#simulation = simulation;
    this.#cluster = new KvCluster(simulation, { size: count, dataDir: "data" });
    this.names = this.#cluster.ids;
    this.peers = this.#cluster.peers;
  }

  /** The running node that is leader, or "" if there is no leader. */
  get leader(): string {
    return [...this.#cluster.servers].find(([, { service }]) => service.node.status().role === "leader")?.[0] ?? "";
  }

  /** The highest term of a running node. */
  get term(): number {
    return this.#cluster.term;
  }

  /** Sets the one-way delay between two nodes, in both directions. `jitter` is a fraction of the delay. */
  setDelay(one: string, other: string, delayMs: number, jitter: number): void {
    const latency = { minMs: (1 - jitter) * delayMs, maxMs: (1 + jitter) * delayMs };
    this.#simulation.network.setLinkLatency(one, other, latency);
    this.#simulation.network.setLinkLatency(other, one, latency);
  }

  /** Starts the nodes that are down, and waits until all nodes follow one leader and have committed its whole log. */
  async startAll(): Promise<void> {
    await Promise.all(this.names.filter((id) => !this.#cluster.servers.has(id)).map((id) => this.#cluster.start(id)));
    await this.#until("all nodes to follow one leader", 10 * pollMs, () => {
      const statuses = [...this.#cluster.servers.values()].map(({ service }) => service.node.status());
      const leader = statuses.find(({ role }) => role === "leader");
      return statuses.every((one) => one.leader === leader?.id && one.commitIndex === leader.last.index);
    });
  }

  /** Cuts the leader's power, and waits for the next leader. */
  async failOver(): Promise<Election> {
    const { leader, term } = this;
    const lostMs = this.#simulation.nowMs;
    this.#cluster.kill(leader, "power");
    await this.#until(`a successor of ${leader}, which led term ${term}`, pollMs, () => this.leader !== "");
    return { terms: this.term - term, tookMs: this.#simulation.nowMs - lostMs };
  }

  async #until(what: string, intervalMs: number, condition: () => boolean): Promise<void> {
    const deadlineMs = this.#simulation.nowMs + timeoutMs;
    while (!condition()) {
      if (this.#simulation.nowMs > deadlineMs) {
        throw new Violation("liveness", `waited ${timeoutMs} ms for ${what}; the term is ${this.term}`);
      }
      await this.#simulation.sleep(intervalMs);
    }
  }
}
