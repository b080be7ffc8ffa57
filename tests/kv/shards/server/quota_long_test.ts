/** The quota of shard groups, with servers. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../mod.ts";
import { countMemorySince } from "../../../../kv/state/memory.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { inWorld, numberOf } from "../in_world.ts";

/** A heap so small that the quota has its minimum of 1 MiB. */
const heapLimitOf = (): number => 1;
/** 300 kB of UTF-8, and 600 kB of memory. */
const wide = "€".padEnd(300_000, "x");

Deno.test("shards: an upgraded group counts memory after upgradeAfterMs", () => {
  let version = countMemorySince - 1;
  const options = { groups: [1], servers: 1, shardCount: 1, heapLimitOf, upgradeAfterMs: 10_000 };
  return inWorld({ ...options, versionOf: () => version }, async (world, simulation) => {
    const clerk = world.clerk();
    await world.controller().join(world.groups(1));
    await clerk.put("a", wide);
    version = currentVersion;
    world.turnOff(1);
    world.turnOn(1);
    await clerk.put("b", wide);
    await simulation.sleep(20_000);
    assertEquals((await assertRejects(() => clerk.put("c", ""), ClerkError)).code, "storeFull");
    assertEquals([await clerk.get("b") === wide, await clerk.delete("a")], [true, true]);
    await clerk.put("c", "");
  });
});

Deno.test("shards: a move into a full group waits until the group has space", () =>
  inWorld(
    { groups: [1, 2], servers: 1, shardCount: 2, heapLimitOf, pieceBytes: 100_000 },
    async (world, simulation) => {
      const [controller, clerk] = [world.controller(), world.clerk()];
      await controller.join(world.groups(1, 2));
      const keys = Array.from({ length: 40 }, (_, at) => `key${at}`);
      const isDone = (call: Promise<unknown>): Promise<boolean> => call.then(() => true, () => false);
      const stored: string[] = [];
      for (const key of keys) if (await isDone(clerk.put(key, wide.slice(0, 50_000)))) stored.push(key);
      assertEquals(stored.length, 20);

      const number = numberOf(await controller.leave([1]));
      await simulation.sleep(10_000);
      const isReadable = await Promise.all(stored.map((key) => isDone(clerk.get(key, { timeoutMs: 1_000 }))));
      assertEquals(isReadable.filter(Boolean).length, 10);
      assert(JSON.stringify(await controller.statuses()).includes("do not fit in its memory"));

      for (const key of stored.filter((_, at) => isReadable[at])) await clerk.delete(key);
      await controller.settled(number);
      assertEquals(await clerk.count(), 10);
    },
  ));
