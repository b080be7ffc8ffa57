/** How a ShardClerk finds the group that serves a shard while groups fail. */
import { assertEquals, assertLess } from "@std/assert";
import { ShardClerk } from "../../../../mod.ts";
import { inWorld, numberOf } from "../in_world.ts";

const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);

for (
  const [fault, count, kind, limitMs] of [
    ["crashes", 3, "process", 1_500],
    ["loses power", 3, "power", 3_000],
    ["loses its majority", 2, "process", 3_000],
  ] as const
) {
  Deno.test(`shards: if a joining group ${fault}, a new client reaches the shards that never left`, async () => {
    await inWorld({ groups: [1, 2], shardCount: 8 }, async (world, simulation) => {
      const controller = world.controller();
      await world.settled(numberOf(await controller.join(world.groups(1))), [1]);
      const writer = world.clerk();
      await Promise.all(keys.map((key) => writer.put(key, "a")));
      world.cutOff(world.namesOf(1), world.namesOf(2));
      numberOf(await controller.join(world.groups(2)));
      for (const name of world.namesOf(2).slice(0, count)) {
        if (kind === "power") simulation.network.disconnect(name);
        world.kill(name, { kind });
      }
      const clerk = world.clerk(10_000);
      const startedMs = simulation.nowMs;
      await Promise.all(keys.map((key) => clerk.append(key, "b")));
      assertLess(simulation.nowMs - startedMs, limitMs);
      // The client finds those shards again after a failover of their former owner.
      world.kill(world.leaderOf(1) ?? "");
      await Promise.all(keys.map((key) => clerk.append(key, "c")));
      assertEquals(new Set(await Promise.all(keys.map((key) => clerk.get(key)))), new Set(["abc"]));
    });
  });
}

Deno.test("shards: a client that was idle while its group left and stopped finds the new owner at once", async () => {
  await inWorld({ groups: [1, 2], shardCount: 8 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk(10_000);
    await Promise.all(keys.map((key) => clerk.put(key, "a")));
    await world.settled(numberOf(await controller.leave([1])), [1, 2]);
    for (const name of world.namesOf(1)) world.kill(name);
    await simulation.sleep(100);
    const startedMs = simulation.nowMs;
    await Promise.all(keys.map((key) => clerk.append(key, "b")));
    assertLess(simulation.nowMs - startedMs, 200);
  });
});

Deno.test("shards: stale reads leave a server that was cut off before their shard arrived", async () => {
  await inWorld({ groups: [1, 2], shardCount: 2 }, async (world, simulation) => {
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1, 2))), [1, 2]);
    const writer = world.clerk();
    await Promise.all(keys.map((key) => writer.put(key, "a")));
    const [isolated, ...majority] = world.namesOf(2);
    world.cutOff([isolated!], majority);
    await controller.settled(numberOf(await controller.leave([1])));
    // This client tries the first server of a group first.
    const { network, clock } = simulation.process("reader").start();
    const reader = new ShardClerk(world.controllers, { network, clock, random: { next: () => 0 } });
    for (const key of keys) assertEquals(await reader.get(key, { consistency: "stale" }), "a");
  });
});
