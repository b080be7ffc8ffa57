/**
 * A key/value server that runs in the test's own process. An *instance* is one run of a server, from its start until it
 * crashes.
 *
 * @module
 */
import { KvServer } from "../../../kv/kv_server.ts";
import type { ServerInstance } from "./lab_cluster.ts";
import type { ServerHost } from "./world.ts";

/** A key/value server, as seen by the cluster. */
export interface KvInstance extends ServerInstance {
  /**
   * The size of the newest snapshot in bytes. If the server runs in another process, call
   * {@link ServerInstance.refresh} first to update this value.
   */
  readonly snapshotBytes: number;
}

/** Options of a {@link KvLocal}. */
export interface KvInstanceOptions {
  readonly world: ServerHost;
  readonly name: string;
  /** The Raft state size in bytes that triggers a snapshot, or -1 for no snapshots. */
  readonly maxRaftState: number;
  /** The names of the cluster's servers. Defaults to all servers in `world`, the test's environment. */
  readonly members?: readonly string[];
  /** The cluster's name. Defaults to "balsa". */
  readonly clusterName?: string;
  /** Called when the server gains or loses leadership. */
  readonly onState?: (state: { readonly term: number; readonly isLeader: boolean }) => void;
}

/**
 * Returns the addresses at which the machine `name` dials `servers`. By default, all servers in the world are included.
 */
export function addressesOf(world: ServerHost, name: string, servers?: readonly string[]): Record<string, string> {
  const all = Object.entries(world.addressesFor(name));
  return Object.fromEntries(all.filter(([server]) => servers === undefined || servers.includes(server)));
}

export class KvLocal implements KvInstance {
  readonly #world: ServerHost;
  readonly #server: KvServer;
  #isAlive = true;

  private constructor(world: ServerHost, server: KvServer) {
    this.#world = world;
    this.#server = server;
  }

  /** Starts an instance from the state on disk. */
  static async boot(
    { world, name, maxRaftState, members, clusterName = "balsa", onState }: KvInstanceOptions,
  ): Promise<KvLocal> {
    const server = await KvServer.start({
      id: name,
      listen: world.listenAddress(name),
      dataDir: world.dataDir(name),
      peers: addressesOf(world, name, members),
      platform: world.boot(name),
      maxRaftState,
      clusterName,
      onStatus: ({ currentTerm, role }) => onState?.({ term: currentTerm, isLeader: role === "leader" }),
      onStopped: (reason) => {
        if (reason !== null) world.fail(reason);
      },
    });
    return new KvLocal(world, server);
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** See {@link ServerInstance.state}. */
  state(): { readonly term: number; readonly isLeader: boolean } {
    const { role, term } = this.#server.status();
    return { term, isLeader: role === "leader" };
  }

  /** See {@link ServerInstance.refresh}. */
  refresh(): Promise<void> {
    return Promise.resolve();
  }

  /** See {@link ServerInstance.raftStateBytes}. */
  get raftStateBytes(): number {
    return this.#server.service.node.storageStatus().logBytes;
  }

  /** See {@link KvInstance.snapshotBytes}. */
  get snapshotBytes(): number {
    return this.#server.service.node.storageStatus().snapshotBytes;
  }

  /** See {@link ServerInstance.crash}. */
  async crash(): Promise<void> {
    this.#isAlive = false;
    await this.#world.crash(this.#server.id, async () => await this.#server[Symbol.asyncDispose]());
  }
}
