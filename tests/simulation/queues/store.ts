/**
 * A store for queues, which hides whether it is sharded. The nodes from n1 on are either the whole cluster, or group 1
 * beside a controller and a second group of one node each.
 *
 * @module
 */
import { Clerk, KvServer, type KvServerOptions } from "../../../kv/mod.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import { controllerClusterName, shardOf } from "../../../kv/shards/config.ts";
import { ShardServer } from "../../../kv/shards/server/server.ts";
import type { NodeOptions } from "../../../raft/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { SimulatedCluster } from "../../support/simulated_cluster.ts";
import { addShardToken, addToken } from "../operations/administration.ts";

export type AnyClerk = Clerk | ShardClerk;

/** The client classes of a release. */
export interface Clients {
  readonly Clerk: typeof Clerk;
  readonly ShardClerk: typeof ShardClerk;
}

/** The name of the queue, and the hash tag of the keys that its jobs write. */
export const queueName = "{q}";

type StoreOptions = Pick<KvServerOptions, "quotaBytes" | "maxRaftState" | "nodeKey">;

const shardCount = 2;
const queueShard = shardOf("q", shardCount);

export class QueueStore {
  readonly cluster: SimulatedCluster<KvServer | ShardServer, StoreOptions, null, unknown>;
  readonly isSharded: boolean;
  /** The nodes of a plain store that run the last release, with its server. */
  readonly olderServers = new Map<string, Pick<typeof KvServer, "start">>();
  /** The group that has the queue, or to which it is moving. */
  #group = 1;
  #adminToken: string | undefined;

  constructor(
    simulation: Simulation,
    size: number,
    isSharded: boolean,
    options: Pick<StoreOptions, "maxRaftState" | "nodeKey"> = {},
  ) {
    this.isSharded = isSharded;
    const kind = { start: (options: NodeOptions) => this.#startServer(options), connect: () => null };
    const onStopped = (cause: unknown): void => {
      if (cause !== null) simulation.scheduler.fail(cause);
    };
    this.cluster = new SimulatedCluster(simulation, kind, { ...options, size, onStopped, quotaBytes: 1024 * 1024 });
  }

  /** The node that serves the queue, or any of its group during an election. */
  get leader(): string {
    const { ids, servers } = this.cluster;
    if (this.#group === 2) return "m1";
    return ids.find((id) => servers.get(id)?.status().role === "leader") ?? "n1";
  }

  async start(): Promise<void> {
    const { cluster } = this;
    await cluster.startAll();
    if (!this.isSharded) return;
    await cluster.start("c1");
    await cluster.start("m1");
    await using controller = this.#controller();
    await controller.join({ 1: cluster.addresses, 2: [cluster.address("m1")] });
    await controller.move(queueShard, 1);
    await controller.move(1 - queueShard, 2);
    await controller.settled();
  }

  /** Returns a new client that runs on `machine`. */
  clerk(machine: string, token?: string, clients: Clients = { Clerk, ShardClerk }): AnyClerk {
    const { network, clock, random } = this.cluster.platform(machine);
    const options = { network, clock, random, token, timeoutMs: Infinity };
    if (this.isSharded) return new clients.ShardClerk(this.#controllers, options);
    return new clients.Clerk(this.cluster.addresses, options);
  }

  /** Makes the store require tokens, and returns one that may read and write a prefix. Shards need a `nodeKey`. */
  async tokenFor(name: string, prefix: string): Promise<string> {
    this.#adminToken ??= await this.#addToken("admin", null);
    return await this.#addToken(name, prefix);
  }

  /** Returns the server that an app on `machine` embeds; null if the store is sharded. */
  embeddable(machine: string): KvServer | null {
    return this.isSharded ? null : this.cluster.server(machine) as KvServer;
  }

  /** Moves the queue to the other group, and waits until it has arrived. */
  async move(): Promise<void> {
    await using controller = this.#controller();
    this.#group = this.#group === 1 ? 2 : 1;
    await controller.move(queueShard, this.#group, { force: true });
    await controller.settled();
  }

  get #controllers(): string[] {
    return [this.cluster.address("c1")];
  }

  #controller(): ShardController {
    const { network, clock, random } = this.cluster.platform("operator");
    const options = { network, clock, random, shardCount, hashTags: true, timeoutMs: Infinity };
    return new ShardController(this.#controllers, { ...options, token: this.#adminToken });
  }

  async #addToken(name: string, prefix: string | null): Promise<string> {
    const rights = { name, read: true, write: true, admin: prefix === null, prefix };
    if (this.isSharded) {
      await using controller = this.#controller();
      return await addShardToken(controller, rights);
    }
    const { network, clock, random } = this.cluster.platform("operator");
    const connection = { network, clock, random, token: this.#adminToken, timeoutMs: Infinity };
    return await addToken(this.cluster.addresses, connection, rights);
  }

  #startServer(options: NodeOptions): Promise<KvServer | ShardServer> {
    if (!this.isSharded) return (this.olderServers.get(options.id) ?? KvServer).start(options);
    const { id, listen } = options;
    const alone = { ...options, peers: { [id]: listen } };
    const controllers = this.#controllers;
    if (id === "c1") return KvServer.start({ ...alone, clusterName: controllerClusterName });
    if (id === "m1") return ShardServer.start({ ...alone, group: 2, controllers });
    return ShardServer.start({ ...options, group: 1, controllers });
  }
}
