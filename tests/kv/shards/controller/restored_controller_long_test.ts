/**
 * Tests a controller that was restored from an outdated backup. Clients must find all shards again, and the controller
 * must accept no change until it has caught up. To *give up* a group is to declare it permanently lost, so that nothing
 * waits for it any more.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { groupsOf, shardOf } from "../../../../kv/shards/config.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";
import { inWorld } from "../in_world.ts";

const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);

Deno.test("shards: a restored controller learns from its groups what it has missed, and then accepts changes", async () => {
  await inWorld({ groups: [1, 2, 3], shardCount: 12 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    const backup = await world.backup();
    await controller.join(world.groups(2));
    await controller.move(0, 1);
    await controller.settled();
    for (const key of keys) await clerk.append(key, "!");
    const values = keys.map((key) => `${key}!`);
    const { number } = await controller.query() ?? {};

    world.turnOff(2);
    await world.restoreController(backup);
    const error = await assertRejects(() => controller.join(world.groups(3), { timeoutMs: 10_000 }), ClerkError);
    assertStringIncludes(error.message, "waiting for group 2");
    assertEquals((await controller.query())?.number, number);
    world.turnOn(2);
    const reader = world.clerk(20_000);
    assertEquals(await Promise.all(keys.map((key) => reader.get(key))), values);
    const change = await controller.join(world.groups(3), { timeoutMs: 10_000 });
    assertEquals(change.kind === "changed" && [change.configuration.number, groupsOf(change.configuration)], [
      (number ?? 0) + 1,
      [1, 2, 3],
    ]);
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(await Promise.all(keys.map((key) => reader.get(key))), values);
    // Restore a second time from the same backup.
    await world.restoreController(backup);
    await simulation.sleep(5_000);
    await controller.leave([1], { timeoutMs: 10_000 });
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), values);
  });
});

Deno.test("shards: a group that was lost along with the controller can be given up before the controller accepts other changes", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 12 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    const backup = await world.backup();
    await controller.join(world.groups(3));
    const { shards } = await controller.settled();
    const isLost = (key: string): boolean => shards[shardOf(key, shards.length)] === 3;
    world.turnOff(3);
    await world.restoreController(backup);
    while ((await controller.query())?.groups[3] === undefined) await simulation.sleep(50);
    const losses = await controller.lossOf(3);
    assertEquals(losses.map(({ shard }) => shard), [...shards.keys()].filter((shard) => shards[shard] === 3));
    assertEquals((await controller.giveUp(3, { timeoutMs: 10_000 })).kind, "changed");
    await controller.settled(0, { timeoutMs: 20_000 });
    assertEquals((await controller.move(0, 2, { timeoutMs: 10_000 })).kind, "changed");
    const found = await Promise.all(keys.map((key) => clerk.get(key)));
    assertEquals(found, keys.map((key) => isLost(key) ? "" : key));
  });
});

Deno.test("shards: several groups that were lost along with the controller can be given up one after another", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 12 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2, 3));
    const backup = await world.backup();
    for (const group of [2, 3]) world.turnOff(group);
    await world.restoreController(backup);
    const error = await assertRejects(() => controller.giveUp(2, { timeoutMs: 5_000 }), ClerkError);
    assertStringIncludes(error.message, "waiting for group 3. Start its servers, or give it up");
    for (const group of [3, 2]) assertEquals((await controller.giveUp(group, { timeoutMs: 10_000 })).kind, "changed");
    assertEquals(groupsOf(await controller.settled(0, { timeoutMs: 10_000 })), [1]);
  });
});

/** Returns the groups that serve a shard, according to their servers' status. */
function servingGroups(world: ShardedWorld, shard: number): number[] {
  const rows = world.servers.filter((server) =>
    server.groupStatus().isServing &&
    server.groupStatus().shards.some((row) => row.shard === shard && row.state === "serving")
  );
  return rows.map(({ group }) => group);
}

Deno.test("shards: if only one group has a newer configuration than the restored controller, and is given up while partitioned, that group stops serving when the partition heals", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 12 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const { shards } = await controller.settled();
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    const witness = await world.witness();
    const backup = await world.backup();
    // Only group 2 receives the next configuration.
    const heal = world.separate([1], world.controllerNames);
    await controller.move(shards.indexOf(2), 1);
    await simulation.sleep(500);
    assertEquals(world.server("g2-1")?.groupStatus().number, 2);
    const others = [...world.controllerNames, ...world.namesOf(1), "client 1"];
    const reconnect = world.separate([2], others);
    heal();
    await world.restoreController(backup);
    assertEquals((await controller.giveUp(2, { timeoutMs: 20_000 })).kind, "changed");
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(servingGroups(world, shards.lastIndexOf(2)), [1, 2], "group 2 cannot know yet that it was given up");
    reconnect();
    await simulation.sleep(1_000);
    for (const shard of shards.keys()) assertEquals(servingGroups(world, shard), [1], `shard ${shard}`);
    assertStringIncludes(
      world.server("g2-1")?.groupStatus().problem ?? "",
      "accepted a configuration change before this group could report its own configuration",
    );
    const lost = keys.find((key) => shards[shardOf(key, 12)] === 2) ?? "";
    await assertRejects(() => witness.get(lost, { timeoutMs: 1_000, consistency: "stale" }), ClerkError);
  });
});

Deno.test("shards: if the restored controller does not know that a group has joined, that group cannot fetch shards that now belong to another group", async () => {
  await inWorld({ groups: [1, 2, 3, 4], servers: 1, shardCount: 12 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.settled();
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    const backup = await world.backup();
    const heal = world.separate([1, 2, 4], world.controllerNames);
    await controller.join(world.groups(3));
    await controller.move(0, 3);
    // The client now has a newer configuration than the restored controller will have.
    assertEquals((await clerk.configuration()).number, 3);
    await simulation.sleep(500);
    const reconnect = world.separate([3], world.controllerNames);
    heal();
    await world.restoreController(backup);
    // Group 4 is assigned the same shards as group 3 was, but is slower than group 3 to fetch them.
    const unblock = world.separate([4], [...world.namesOf(1), ...world.namesOf(2)]);
    assertEquals((await controller.join(world.groups(4), { timeoutMs: 20_000 })).kind, "changed");
    await simulation.sleep(2_000);
    unblock();
    const { shards } = await controller.settled(0, { timeoutMs: 10_000 });
    for (const [shard, owner] of shards.entries()) assertEquals(servingGroups(world, shard), [owner], `shard ${shard}`);
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
    reconnect();
    await simulation.sleep(1_000);
    assertStringIncludes(
      world.server("g3-1")?.groupStatus().problem ?? "",
      "accepted a configuration change before this group could report its own configuration",
    );
  });
});

Deno.test("shards: if two groups request the replacement for a lost copy because a restore discarded a configuration, only the shard's current owner gets the replacement", async () => {
  await inWorld({ groups: [1, 2, 3, 4], servers: 1, shardCount: 3 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.move(1, 2);
    await controller.settled();
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    // Shard 2 is reassigned from group 2 to group 3, and group 3 is lost before it has fetched the shard.
    const heal = world.separate([2, 3]);
    await controller.join(world.groups(3));
    await simulation.sleep(500);
    world.turnOff(3);
    heal();
    const backup = await world.backup();
    // Only group 4 learns that it should take over shard 2.
    const undo = [1, 2].map((group) => world.separate([group], world.controllerNames));
    await controller.join(world.groups(4));
    await controller.giveUp(3);
    assertEquals((await controller.query())?.shards, [1, 2, 4]);
    const former = (): unknown => world.server("g4-1")?.groupStatus().shards[0]?.peer;
    while (former() !== 2) await simulation.sleep(50);
    world.separate([4], world.controllerNames);
    for (const one of undo) one();
    await world.restoreController(backup);
    const unblock = world.separate([1, 2]);
    assertEquals((await controller.giveUp(3, { timeoutMs: 20_000 })).kind, "changed");
    assertEquals((await controller.query())?.shards, [1, 2, 1]);
    for (const to of [2, 1]) await controller.move(0, to);
    await simulation.sleep(2_000);
    unblock();
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
    assertEquals(servingGroups(world, 2), [1]);
  });
});
