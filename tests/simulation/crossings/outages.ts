/**
 * A node leaves, and may return unable to serve: it is slow to load a snapshot, or cannot reach the controller. The
 * other nodes are a majority that could serve, so the store must serve.
 *
 * @module
 */
import { nameOf } from "../../../raft/core/types.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { settlesWithin } from "../checks/healing_context.ts";
import { acrossRecovery } from "./calls.ts";
import { type AnyClerk, controllerNode, keyIn, keysInAllShards, preferredNode, type Store } from "./store.ts";

/** How long a returned node is observed, in milliseconds. A preferred node is given leadership after 5 s. */
const observedMs = 7_000;

/** How long a leader may take to notice that the controller is down, in milliseconds. */
const noticeMs = 5_000;

export class Outages implements Disposable {
  readonly #store: Store;
  readonly #random: SeededRandom;
  readonly #readSnapshot = FileStorage.prototype.readSnapshot;
  #probe: AnyClerk | null = null;
  /** The node that cannot finish loading a snapshot, and the end of that fault. */
  #slow: { readonly node: string; readonly end: PromiseWithResolvers<void> } | null = null;

  /** Intercepts the loading of snapshots until it is disposed of. A slow disk would also delay acknowledgements. */
  constructor(store: Store) {
    this.#store = store;
    this.#random = store.simulation.random.stream("outages");
    const read = (storage: FileStorage): AsyncGenerator<Uint8Array> => this.#readSlowly(storage);
    FileStorage.prototype.readSnapshot = function (): AsyncGenerator<Uint8Array> {
      return read(this);
    };
  }

  [Symbol.dispose](): void {
    FileStorage.prototype.readSnapshot = this.#readSnapshot;
  }

  /** Checks that all shards serve a write. */
  async expectService(when: string): Promise<void> {
    await this.#store.within(`a majority could serve ${when}, but a write`, this.#write());
  }

  /** Closes the client that probes the service. The next probe creates another. */
  async closeClient(): Promise<void> {
    await this.#probe?.close();
    this.#probe = null;
  }

  /** Runs one outage, and heals it. */
  async run(): Promise<void> {
    const { simulation, cluster, plan, leader = preferredNode } = this.#store;
    const random = this.#random;
    const node = random.pick([preferredNode, leader, random.pick(cluster.ids)]);
    cluster.kill(node, random.pick(["process", "power"] as const));
    await simulation.sleep(random.between(100, 2_000));
    if (plan.nodes === 1) return void await cluster.start(node);

    await this.expectService(`without ${node}`);
    if (plan.hasSlowRestores) await this.#store.within("the compaction of the log", this.#compactLog());
    const losesController = plan.isSharded && plan.losesController;
    if (losesController && random.chance(0.4)) await this.#returnWithoutController(node);
    else await this.#returnBesideMajority(node, losesController);
    this.#slow?.end.resolve();
    this.#slow = null;
    simulation.network.heal();
  }

  /** No new leader could serve, so the group must keep the one that does. */
  async #returnWithoutController(node: string): Promise<void> {
    const { simulation, cluster, counters } = this.#store;
    cluster.kill(controllerNode, this.#random.pick(["process", "power"] as const));
    await simulation.sleep(noticeMs);
    // A transfer to the preferred node may have been due before the leader could know.
    const isServing = await settlesWithin(simulation, this.#write(), noticeMs);
    await this.#return(node);
    if (isServing || !this.#store.plan.hasPreferredLeader) {
      counters.add("node returned while the controller was down");
      await this.expectService(`after ${node} returned while the controller was down`);
    }
    await cluster.start(controllerNode);
  }

  async #returnBesideMajority(node: string, isCutOff: boolean): Promise<void> {
    const { simulation, cluster, counters } = this.#store;
    if (isCutOff) {
      simulation.network.partition([[node], [controllerNode]]);
      counters.add("node cut off from the controller");
    }
    await this.#return(node);
    const handicaps = `cut off from the controller: ${isCutOff}, slow restore: ${this.#slow !== null}`;
    await this.expectService(`after ${node} returned (${handicaps})`);
    // The node can also become the leader by winning an election.
    const { leader = node } = this.#store;
    if (leader === node) return;
    cluster.kill(leader);
    await simulation.sleep(this.#random.between(0, 1_000));
    await cluster.start(leader);
    await this.expectService(`after an election with ${node} (${handicaps})`);
  }

  async #return(node: string): Promise<void> {
    const { simulation, cluster, plan } = this.#store;
    await cluster.start(node);
    if (plan.hasSlowRestores) this.#slow = { node, end: Promise.withResolvers() };
    await simulation.sleep(plan.hasPreferredLeader ? observedMs : this.#random.between(0, 2_000));
  }

  async *#readSlowly(storage: FileStorage): AsyncGenerator<Uint8Array> {
    for await (const chunk of this.#readSnapshot.call(storage)) {
      if (this.#slow?.node === nameOf(storage.meta.meta.memberId)) {
        this.#store.counters.add("snapshot loaded slowly");
        await this.#slow.end.promise;
      }
      yield chunk;
    }
  }

  get #clerk(): AnyClerk {
    this.#probe ??= this.#store.clerk("probe");
    return this.#probe;
  }

  /** Deletes missing keys, which also works in a full store. */
  #write(): Promise<unknown> {
    return Promise.all(keysInAllShards("app/probe/").map((key) => acrossRecovery(() => this.#clerk.delete(key))));
  }

  /** Grows the log without changing the state, so that an absent node is likely to need a snapshot. */
  async #compactLog(): Promise<void> {
    const key = keyIn(0, "app/probe/");
    for (let count = 0; count < 8; count++) await this.#clerk.compareAndSet(key, "absent", ".".repeat(8_000));
  }
}
