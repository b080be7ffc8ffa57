/**
 * The non-voters of the crossings scenario. During an outage they are either all unavailable, or an operator keeps
 * changing them while they fail. The voters must serve in both cases.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { watchMarks } from "../non_voters/marks.ts";
import { NonVoterOperator, type Replacement } from "../non_voters/operator.ts";
import type { Store } from "./store.ts";

/** The port of the first non-voter that moves. */
const firstNewPort = 9_001;

export class NonVoters {
  readonly #store: Store;
  readonly #random: SeededRandom;
  readonly #operator: NonVoterOperator;
  /** The non-voters from whose directory a cluster was recovered, and which were therefore voters. */
  readonly #recovered = new Set<string>();
  #nextPort = firstNewPort;

  constructor(store: Store) {
    this.#store = store;
    this.#random = store.simulation.random.stream("non-voters");
    this.#operator = new NonVoterOperator(store.simulation, {
      names: () => store.nonVoters,
      addressOf: (name) => store.cluster.address(name),
      members: (_name, timeoutMs) => store.members(timeoutMs),
      replace: (name, replacement) => this.#replace(name, replacement),
      count: (event) => store.counters.add(event),
    });
  }

  /** Starts checking that no non-voter gets a vote unasked. */
  watch(): void {
    const { simulation, cluster, nonVoters } = this.#store;
    if (nonVoters.length === 0) return;
    watchMarks(
      simulation,
      () => [...cluster.servers.keys()].map((name) => this.#store.configurationOf(name)),
      (name) => nonVoters.includes(name) && !this.#recovered.has(name) && !this.#operator.wasPromoted(name),
    );
  }

  /** Allows a node to be a voter, because a cluster is about to be recovered from its directory. */
  expectRecovery(name: string): void {
    this.#recovered.add(name);
  }

  /** Starts the nodes that are down, and waits until all are non-voters that have caught up. */
  async settle(): Promise<void> {
    for (const name of this.#store.nonVoters) this.#revive(name);
    await this.#operator.settle();
  }

  /** Promotes one of them, if there is any. */
  async promote(): Promise<void> {
    const [name] = this.#store.nonVoters;
    if (name !== undefined) await this.#operator.promote(name);
  }

  /** Disturbs the non-voters until `task` has ended. */
  async disturbDuring(task: () => Promise<void>): Promise<void> {
    const { nonVoters } = this.#store;
    if (nonVoters.length === 0) return await task();
    if (this.#random.chance(0.4)) {
      for (const name of nonVoters) this.#fail(name);
      await task();
      return this.#store.counters.add("write without any non-voter");
    }
    const over = new AbortController();
    // A promoted node would count towards the majority that the outage must leave.
    this.#operator.start({ promotes: false });
    const failing = this.#store.spawn(this.#failRepeatedly(over.signal));
    await task();
    this.#operator.stop();
    over.abort();
    await failing;
  }

  async #failRepeatedly(over: AbortSignal): Promise<void> {
    const { simulation, nonVoters } = this.#store;
    while (!over.aborted) {
      const name = this.#random.pick(nonVoters);
      this.#fail(name);
      await simulation.sleep(this.#random.between(0, 2_000));
      this.#revive(name);
      await simulation.sleep(this.#random.between(0, 2_000));
    }
  }

  #fail(name: string): void {
    const { simulation, cluster } = this.#store;
    const fault = this.#random.pick(["process", "power", "pause", "partition"] as const);
    this.#store.note(`the non-voter ${name} fails: ${fault}`);
    if (fault === "pause") simulation.process(name).pause();
    else if (fault === "partition") { for (const voter of cluster.ids) simulation.network.block(voter, name); }
    else cluster.kill(name, fault);
  }

  #revive(name: string): void {
    const { simulation, cluster } = this.#store;
    const process = simulation.process(name);
    for (const voter of cluster.ids) simulation.network.unblock(voter, name);
    if (process.state === "paused") process.resume();
    if (!process.isAlive) this.#start(name, cluster.address(name));
  }

  #replace(name: string, { hasNewDisk, hasNewAddress }: Replacement): boolean {
    const { simulation, cluster } = this.#store;
    cluster.kill(name);
    if (hasNewDisk) simulation.process(name).disk.restore(dataDir, new Map(), true);
    this.#start(name, hasNewAddress ? `127.0.0.1:${this.#nextPort++}` : cluster.address(name));
    return true;
  }

  /** Does not wait, because the node may be killed before it has started. */
  #start(name: string, listen: string): void {
    const { cluster } = this.#store;
    this.#store.spawn(cluster.start(name, { join: cluster.addresses, listen }));
  }
}
