/** `join`, `leave`, `move` and `rebalance` ask the groups that would receive shards. */
import { assert, assertEquals } from "@std/assert";
import { shardOf } from "../../../../kv/shards/config.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

slow.test("a change that gives shards to a dead group is refused unless forced, and other changes are not", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 6 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2, 3));
    await world.settled(numberOf(await controller.move(5, 1)), [1, 2, 3]);
    world.turnOff(3);
    const refusal = { kind: "silentReceiver", group: 3, problem: "none of its servers answers" } as const;
    assertEquals(await controller.leave([1]), refusal);
    assertEquals(await controller.move(0, 3, { timeoutMs: 1_000 }), refusal);
    assertEquals(await controller.rebalance(), refusal);
    assertEquals(numberOf(await controller.move(0, 2)), 3);
    assertEquals(numberOf(await controller.leave([1], { force: true })), 4);
  });
});

Deno.test("a change that would exceed a group's quota is refused unless forced", async () => {
  const heapLimitOf = (group: number): number => group === 2 ? 1 : 2 ** 32;
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2, maxRaftState: 2 ** 24, heapLimitOf }, async (world) => {
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1, 2))), [1, 2]);
    const clerk = world.clerk();
    // These keys belong to shard 0, in group 1.
    for (const key of ["a", "c", "e"]) await clerk.put(key, "x".repeat(400_000));
    const refusal = await controller.leave([1]);
    assert(refusal.kind === "fullReceiver" && refusal.bytes > 1_200_000, JSON.stringify(refusal));
    assertEquals([refusal.group, refusal.quotaBytes], [2, 2 ** 20]);
    assertEquals((await controller.move(0, 2)).kind, "fullReceiver");
    assertEquals((await controller.move(1, 1)).kind, "changed");
    assertEquals((await controller.move(0, 2, { force: true })).kind, "changed");
  });
});

slow.test("a group above its quota may receive a shard that adds nothing", async () => {
  const heapLimitOf = (group: number): number => group === 2 ? 1 : 2 ** 32;
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 4, maxRaftState: 2 ** 24, heapLimitOf }, async (world) => {
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1, 2))), [1, 2]);
    // These keys belong to shard 0, in group 1.
    const keys = [..."abcdefghijklmnop"].filter((key) => shardOf(key, 4) === 0).slice(0, 3);
    for (const key of keys) await world.clerk().put(key, "x".repeat(400_000));
    await world.settled(numberOf(await controller.move(0, 2, { force: true })), [1, 2]);
    assertEquals((await controller.move(1, 2)).kind, "changed");
  });
});

slow.test("a join that would exceed the new group's quota is refused unless forced", async () => {
  const heapLimitOf = (group: number): number => group === 2 ? 1 : 2 ** 32;
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2, maxRaftState: 2 ** 24, heapLimitOf }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const keys = [..."abcdefghijklmnop"].filter((key) => shardOf(key, 2) === 1).slice(0, 3);
    for (const key of keys) await world.clerk().put(key, "x".repeat(400_000));
    assertEquals((await controller.join(world.groups(2))).kind, "fullReceiver");
    assertEquals(numberOf(await controller.join(world.groups(2), { force: true })), 2);
  });
});

slow.test("a join checks a new group's capacity without waiting until it has applied all configurations", async () => {
  const heapLimitOf = (group: number): number => group === 3 ? 1 : 2 ** 32;
  const options = { groups: [1, 2, 3], servers: 1, shardCount: 3, maxRaftState: 2 ** 24, heapLimitOf };
  await inWorld(options, async (world, simulation) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    world.turnOff(3);
    await controller.join(world.groups(1, 2));
    for (let move = 0; move < 30; move++) await controller.move(0, 2 - move % 2, { force: true });
    const keys = [..."abcdefghijklmnopqrstuvwxyz"].filter((key) => shardOf(key, 3) === 1).slice(0, 3);
    for (const key of keys) await clerk.put(key, "x".repeat(400_000));
    for (const name of world.controllerNames) {
      simulation.network.setLinkLatency("g3-1", name, { minMs: 300, maxMs: 301 });
    }
    world.turnOn(3);
    assertEquals((await controller.join(world.groups(3))).kind, "fullReceiver");
    for (const key of keys) await clerk.delete(key);
    assertEquals((await controller.join(world.groups(3))).kind, "changed");
    assertEquals(world.server("g3-1")?.groupStatus().isServing, false);
  });
});
