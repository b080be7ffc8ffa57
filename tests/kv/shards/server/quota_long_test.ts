/** Tests the memory quota of shard groups on simulated servers. */
import { assert, assertEquals } from "@std/assert";
import { currentVersion } from "../../../../raft/core/version.ts";
import { inWorld, numberOf } from "../in_world.ts";

/** A heap so small that the quota has its minimum of 1 MiB. */
const heapLimitOf = (): number => 1;
const large = "x".repeat(600_000);

Deno.test("shards: a move into a full group waits until the group has space", () =>
  inWorld(
    { groups: [1, 2], servers: 1, shardCount: 2, heapLimitOf, chunkBytes: 100_000 },
    async (world, simulation) => {
      const [controller, clerk] = [world.controller(), world.clerk()];
      await controller.join(world.groups(1, 2));
      const keys = Array.from({ length: 40 }, (_, at) => `key${at}`);
      const isDone = (call: Promise<unknown>): Promise<boolean> => call.then(() => true, () => false);
      const stored: string[] = [];
      for (const key of keys) if (await isDone(clerk.put(key, large.slice(0, 100_000)))) stored.push(key);
      assertEquals(stored.length, 20);

      const number = numberOf(await controller.leave([1], { force: true }));
      await simulation.sleep(10_000);
      const isReadable = await Promise.all(stored.map((key) => isDone(clerk.get(key, { timeoutMs: 1_000 }))));
      assertEquals(isReadable.filter(Boolean).length, 10);
      assert(JSON.stringify(await controller.statuses()).includes("do not fit in its memory"));

      for (const key of stored.filter((_, at) => isReadable[at])) await clerk.delete(key);
      await controller.settled(number);
      assertEquals(await clerk.count(), 10);
    },
  ));

Deno.test("shards: if a full group cannot take the shards of a group that has left, adding a group ends the wait", () =>
  inWorld(
    // This heap gives a quota of 6 MiB.
    { groups: [1, 2, 3], servers: 1, shardCount: 16, heapLimitOf: () => 78 * 2 ** 20, chunkBytes: 40_000 },
    async (world, simulation) => {
      const [controller, clerk] = [world.controller(), world.clerk()];
      await controller.join(world.groups(1, 2));
      let stored = 0;
      for (let at = 0; at < 400; at++) await clerk.put(`key${at}`, "x".repeat(35_000)).then(() => stored++, () => {});
      await controller.leave([2], { force: true });
      const isWaiting = async (): Promise<boolean> =>
        JSON.stringify(await controller.statuses()).includes("do not fit in its memory");
      while (!await isWaiting()) await simulation.sleep(200);

      // The new group gets exactly the shards that are still on their way to group 1.
      await controller.settled(numberOf(await controller.join(world.groups(3))), { timeoutMs: 10_000 });
      assertEquals(await clerk.count(), stored);
    },
  ));

Deno.test("shards: a group's quota drops only after the switch, and not below what is stored", () => {
  let [version, heapBytes] = [currentVersion, 78 * 2 ** 20];
  const options = { groups: [1], servers: 1, shardCount: 1, upgradeAfterMs: 10_000 };
  return inWorld({ ...options, heapLimitOf: () => heapBytes, versionOf: () => version }, async (world, simulation) => {
    const clerk = world.clerk();
    const quota = (): number => world.server(world.leaderOf(1) ?? "")?.status().quotaBytes ?? 0;
    await world.controller().join(world.groups(1));
    for (const key of ["a", "b", "c"]) await clerk.put(key, large);
    const before = quota();
    [version, heapBytes] = [currentVersion + 1, 1];
    world.turnOff(1);
    world.turnOn(1);
    await clerk.put("d", "");
    assertEquals(quota(), before);
    await simulation.sleep(20_000);
    assert(quota() < before / 2, `the quota is ${quota()}`);
    await clerk.put("e", "");
    for (const key of ["a", "b"]) await clerk.delete(key);
    await simulation.sleep(1_000);
    assertEquals(quota(), 2 ** 20);
  });
});
