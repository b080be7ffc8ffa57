/** How a client of a sharded store connects to a group. */
import { assertEquals, assertLess } from "@std/assert";
import { ShardClerk } from "../../../../kv/shards/client/clerk.ts";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { addressStaggerMs } from "../../../../raft/common/platform/race.ts";
import { inWorld } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("shards: while the dial to a silent server continues, a client tries the next one, and dials each once", async () => {
  await inWorld({ groups: [1], shardCount: 4 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await controller.settled();
    const servers = world.groups(1)[1] ?? [];
    const { network: real, clock, random } = simulation.process("dialler").start();
    const dials = new Map<string, number[]>();
    // The first server that the client tries never answers.
    const network: Network = {
      listen: (address, accept) => real.listen(address, accept),
      connect(address, options) {
        if (!servers.includes(address)) return real.connect(address, options);
        dials.set(address, [...dials.get(address) ?? [], simulation.nowMs]);
        if (address !== dials.keys().next().value) return real.connect(address, options);
        const signal = options?.signal;
        return new Promise((_resolve, reject) => signal?.addEventListener("abort", () => reject(signal.reason)));
      },
    };
    await using clerk = new ShardClerk(world.controllers, { network, clock, random, attemptTimeoutMs: 5_000 });
    const startedMs = simulation.nowMs;
    // Any server can answer these reads, which cover all shards.
    await Promise.all(Array.from({ length: 20 }, (_, at) => clerk.get(`k${at}`, { consistency: "stale" })));
    assertLess(simulation.nowMs - startedMs, 3 * addressStaggerMs);
    assertEquals([...dials.values()].filter(({ length }) => length > 1), []);
  });
});

slow.test("shards: a group joins and fetches its shards although a dial takes longer than a request may", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    // A request may take 500 ms here, and a dial needs two round trips.
    const latency = { minMs: 150, maxMs: 150 };
    for (const other of [...world.clientNames, "g1-1"]) {
      simulation.network.setLinkLatency("g2-1", other, latency);
      simulation.network.setLinkLatency(other, "g2-1", latency);
    }
    assertEquals((await controller.join(world.groups(2), { timeoutMs: 5_000 })).kind, "changed");
    await controller.settled(2, { timeoutMs: 5_000 });
  });
});

slow.test("shards: a client inside a group's node reads there after a write", async () => {
  await inWorld({ groups: [1], shardCount: 2 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await controller.settled();
    const servers = world.groups(1)[1] ?? [];
    for (const [at, own] of servers.entries()) {
      const { network, clock, random } = simulation.process(`api${at}`).start();
      for (const other of servers.keys()) {
        if (other !== at) simulation.network.setLinkLatency(`api${at}`, `g1-${other + 1}`, { minMs: 100, maxMs: 100 });
      }
      await using clerk = new ShardClerk(world.controllers, { network, clock, random, ownAddresses: [own] });
      await clerk.put("k", own);
      const startedMs = simulation.nowMs;
      assertEquals(await clerk.get("k", { consistency: "stale" }), own);
      assertLess(simulation.nowMs - startedMs, 100);
    }
  });
});
