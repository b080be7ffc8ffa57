/**
 * Tests that a program keeps its locks and leases while its own writes saturate a slow link.
 */
import { assert, assertEquals } from "@std/assert";
import { type Clerk, Lock, ShardClerk } from "../../../../mod.ts";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { inWorld } from "../../shards/in_world.ts";
import { slow } from "../../../support/slow.ts";

const bytesPerSecond = 500_000;
const leaseMs = 3_000;

/**
 * Returns a network that gives each connection its own slow link. This models TCP, where each connection gets a share
 * of the bandwidth. A single simulated link would put the data of all connections in one unbounded queue, so renewals
 * would wait behind the bulk writes.
 */
function slowNetwork(simulation: Simulation, servers: readonly string[]): Network {
  let connections = 0;
  return {
    listen: () => Promise.reject(new Error("a client does not listen")),
    connect(address, options) {
      const machine = `connection ${++connections}`;
      const { network } = simulation.process(machine).start();
      for (const server of servers) simulation.network.setLinkBandwidth(machine, server, bytesPerSecond);
      return network.connect(address, options);
    },
  };
}

/** Writes for more than twice the lease duration, and checks that a lock and a lease survive. */
async function writeUnderLock(clerk: Clerk | ShardClerk, simulation: Simulation): Promise<void> {
  await using held = await new Lock(clerk, "import", { leaseMs }).acquire();
  await using lease = await clerk.lease({ ttlMs: leaseMs });
  await clerk.put("importer", "here", { lease: lease.id });
  const startedMs = simulation.nowMs;
  const value = "x".repeat(20_000);
  await Promise.all(Array.from({ length: 200 }, (_, row) => clerk.put(`row/${row}`, value, { timeoutMs: 60_000 })));
  assert(simulation.nowMs - startedMs > 2 * leaseMs);
  assertEquals([held.signal.reason, lease.signal.reason], [undefined, undefined]);
  assertEquals([(await clerk.lockState("import")).token, await clerk.get("importer")], [held.token, "here"]);
}

slow.test("renewals: overtake the bulk writes of a Clerk", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    await using clerk = cluster.client("importer", { network: slowNetwork(simulation, cluster.ids) });
    await writeUnderLock(clerk, simulation);
  });
});

slow.test("renewals: overtake the bulk writes of a ShardClerk, whose shards share their connections", async () => {
  await inWorld({ groups: [1], servers: 1 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const { clock, random } = simulation.process("importer").start();
    const network = slowNetwork(simulation, world.namesOf(1));
    await using clerk = new ShardClerk(world.controllers, { network, clock, random });
    await writeUnderLock(clerk, simulation);
  });
});
