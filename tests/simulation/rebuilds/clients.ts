/**
 * Programs that keep running while their cluster is replaced. Each program writes keys, tracks the value of one key
 * with `Clerk.follow`, and may hold a lock and a lease.
 *
 * @module
 */
import { Clerk, ClerkError, type HeldLease, type HeldLock, Lock } from "../../../kv/mod.ts";
import type { Connect } from "../../../raft/rsm/service/client/contracts/options.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";

/**
 * Lease duration in milliseconds. It is longer than the time needed to replace the cluster. A lease is renewed after a
 * third of this duration.
 */
export const leaseMs = 9_000;

/** A program with a Clerk. */
export class Program {
  readonly name: string;
  readonly clerk: Clerk;
  /**
   * Whether the program ignores cluster ids, and so does not notice that its cluster was replaced. A hand-written
   * client may behave like this, so the ids that a cluster issues must protect it.
   */
  readonly ignoresClusterIds: boolean;
  lock: HeldLock | null = null;
  lease: HeldLease | null = null;
  /** The last value of the followed key. */
  followed = "";
  /** The error that ended the watch started by `Clerk.watch`; null while that watch is running. */
  watchError: unknown = null;
  /** The same for `Clerk.follow`. */
  followError: unknown = null;

  constructor(simulation: Simulation, name: string, addresses: readonly string[], ignoresClusterIds: boolean) {
    const ports = simulation.process(name).start();
    const connect: Connect = async (address, options) => {
      // The check of the dial would see the real id, and the Clerk would get two ids for one server.
      const client = await RpcClient.connect(ports.network, address, { clock: ports.clock, ...options, cluster: null });
      return {
        get isOpen(): boolean {
          return client.isOpen;
        },
        server: { ...client.server, clusterId: "any", addresses: [] },
        progressBytes: 0,
        call: client.call.bind(client),
        close: client.close.bind(client),
      };
    };
    this.name = name;
    this.ignoresClusterIds = ignoresClusterIds;
    this.clerk = new Clerk(addresses, { ...ports, timeoutMs: 30_000, ...ignoresClusterIds && { connect } });
  }

  /** Acquires the lock if it is free, and acquires a lease. Then starts to follow and to watch `key`. */
  async start(key: string): Promise<void> {
    this.lock = await new Lock(this.clerk, "lock", { leaseMs }).tryAcquire();
    this.lease = await this.clerk.lease({ ttlMs: leaseMs });
    if (this.ignoresClusterIds) return;
    const watch = this.clerk.watch({ key });
    await watch.started;
    Array.fromAsync(watch).catch((error) => this.watchError = error);
    this.#follow(key).catch((error) => this.followError = error);
  }

  async #follow(key: string): Promise<void> {
    for await (const { value } of this.clerk.follow(key)) this.followed = String(value);
  }

  /** Puts a key. Returns "done", or the code of the error. */
  put(key: string): Promise<string> {
    return this.clerk.put(key, this.name).then(() => "done", (error) => {
      if (error instanceof ClerkError) return error.code;
      throw error;
    });
  }
}
