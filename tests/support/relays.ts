/**
 * Helpers for tests of clients that cannot reach the leader.
 *
 * @module
 */
import type { Network } from "../../raft/common/ports/network.ts";
import type { KvServer } from "../../kv/mod.ts";
import type { BlockMode, Simulation } from "../../raft/testing/mod.ts";

/** Cuts the links between the machine `name` and each of `others`, in both directions. */
export function cut({ network }: Simulation, name: string, others: readonly string[], mode: BlockMode): void {
  for (const other of others) {
    network.block(name, other, mode);
    network.block(other, name, mode);
  }
}

/** Returns a network on which only the keys of `tunnels` can be dialled. Each leads to the address that is its value. */
export function tunnelled(network: Network, tunnels: Readonly<Record<string, string>>): Network {
  return {
    listen: (...all) => network.listen(...all),
    connect(address, options) {
      const target = tunnels[address];
      if (target === undefined) return Promise.reject(new Error(`Cannot connect to ${address}: no route`));
      return network.connect(target, options);
    },
  };
}

/** Returns a network on which only `address` can be dialled. */
export function reachingOnly(network: Network, address: string): Network {
  return tunnelled(network, { [address]: address });
}

/** Returns the sum of the servers' gauges of relayed connections. */
export function relayedBy(...servers: readonly KvServer[]): number {
  let count = 0;
  for (const { service: { metrics } } of servers) {
    metrics?.read();
    count += metrics?.instruments.relayedConnections.samples[0]?.value ?? NaN;
  }
  return count;
}
