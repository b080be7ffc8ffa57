/**
 * Tests that a group does not block the shards of other groups if it is dead (its servers are down), lost (gone for
 * good) or missing from its addresses. An operator *gives up* a lost group, so that nothing waits for it any more. The
 * tests use 64 or 256 shards.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { ShardClerk } from "../../../../kv/shards/client/clerk.ts";
import { type GroupId, type ShardChange, shardOf } from "../../../../kv/shards/config.ts";
import { inWorld } from "../in_world.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";

/** Returns one key for each shard, indexed by shard number. */
function keysOf(shardCount: number): string[] {
  const keys: string[] = [];
  for (let at = 0, found = 0; found < shardCount; at++) {
    const shard = shardOf(`key ${at}`, shardCount);
    if (keys[shard] !== undefined) continue;
    keys[shard] = `key ${at}`;
    found++;
  }
  return keys;
}

/** Kills all servers of a group. */
function kill(world: ShardedWorld, group: GroupId): void {
  for (const name of world.namesOf(group)) world.kill(name);
}

for (const shardCount of [64, 256]) {
  Deno.test(`shards: when three groups leave and one of them is dead, the keys of the live groups stay readable (${shardCount} shards)`, async () => {
    await inWorld({ groups: [1, 2, 3, 4], servers: 1, shardCount }, async (world, simulation) => {
      const controller = world.controller();
      await controller.join(world.groups(1, 2, 3, 4));
      const { shards } = await controller.settled();
      const keys = keysOf(shardCount);
      const clerk = world.clerk(20_000);
      for (const key of keys) await clerk.put(key, key);
      kill(world, 1);
      await controller.leave([1, 2, 3]);
      const living = keys.filter((_, shard) => shards[shard] !== 1);
      await simulation.sleep(1_000);
      assertEquals(await Promise.all(living.map((key) => clerk.get(key))), living);
    });
  });
}

Deno.test("shards: groups that wait for a dead group still apply new configurations, and their other shards still move (64 shards)", async () => {
  await inWorld({ groups: [1, 2, 3, 4], servers: 1, shardCount: 64 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2, 3));
    const { shards } = await controller.settled();
    const keys = keysOf(64);
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    kill(world, 1);
    await controller.leave([1]);
    await controller.join(world.groups(4));
    await controller.leave([2]);
    await simulation.sleep(1_000);
    const living = keys.filter((_, shard) => shards[shard] !== 1);
    // A new client, which does not know the former owners of the shards.
    const reader = world.clerk(20_000);
    assertEquals(await Promise.all(living.map((key) => reader.get(key))), living);
    for (const name of world.namesOf(1)) world.start(name);
    assertEquals(await Promise.all(keys.map((key) => reader.get(key))), keys);
    await world.settled(4, [1, 2, 3, 4]);
  });
});

/** Asserts that a change was refused with the given kind, and returns the description of the problem. */
function refused(change: ShardChange, kind: ShardChange["kind"]): string {
  assertEquals(change.kind, kind);
  return "problem" in change ? change.problem : "";
}

Deno.test("shards: a join that names the wrong servers is refused, and all keys stay where they are (256 shards)", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 256 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const keys = keysOf(256);
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    const options = { timeoutMs: 2_000 };
    const to = (...servers: readonly string[]) => controller.join({ 3: servers }, options);
    assertStringIncludes(refused(await to("127.0.0.1:9"), "silentGroup"), "127.0.0.1:9");
    const [one = ""] = world.groups(1)[1] ?? [];
    const [three = ""] = world.groups(3)[3] ?? [];
    assertStringIncludes(refused(await to(one), "foreignGroup"), 'this is cluster "shard-group-1"');
    assertStringIncludes(refused(await to(three, one), "foreignGroup"), one);
    refused(await to(three, "127.0.0.1:9"), "silentGroup");
    assertEquals((await controller.query())?.number, 1);
    assertEquals((await to(three)).kind, "changed");
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
  });
});

Deno.test("shards: a group that reuses a group number with empty data directories gets no shards (256 shards)", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 256 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const keys = keysOf(256);
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    await controller.leave([1]);
    await controller.settled();
    world.wipe(1);
    assertEquals(await controller.join(world.groups(1), { timeoutMs: 5_000 }), { kind: "usedNumber", group: 1 });
    await controller.join(world.groups(3));
    await controller.settled();
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
    // Group 2 is still in the configuration when its data directories are wiped. It too then counts as a different
    // group and serves nothing, so no client mistakes its shards for empty ones.
    world.wipe(2);
    await simulation.sleep(3_000);
    const reader = world.clerk(2_000);
    const { shards = [] } = await controller.query() ?? {};
    for (const [shard, key] of keys.entries()) {
      if (shards[shard] === 3) assertEquals(await reader.get(key), key);
      else if (shard % 32 === 0) await assertRejects(() => reader.get(key), ClerkError);
    }
    assertStringIncludes(world.server("g2-1")?.groupStatus().problem ?? "", "another group had number 2");
  });
});

Deno.test("shards: after a lost group is given up, its shards start empty as lossOf predicted, and no group waits for it (64 shards)", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 3, shardCount: 64 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2, 3));
    const { shards } = await controller.settled();
    const keys = keysOf(64);
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    assertEquals(await controller.giveUp(1), { kind: "livingGroup", group: 1 });
    // This client learns the addresses of the group that will be lost, and gets no newer configuration.
    const { network, clock, random } = simulation.process("old client").start();
    const old = new ShardClerk(world.controllers, { network, clock, random, attemptTimeoutMs: 500 });
    const lost = keys.find((_, shard) => shards[shard] === 1) ?? "";
    assertEquals(await old.get(lost), lost);
    kill(world, 1);
    // Two groups wait for shards of the dead group: group 2, which leaves too, and group 3, which stays.
    await controller.leave([1]);
    await controller.leave([2]);
    await simulation.sleep(500);
    const losses = await controller.lossOf(1);
    const expected = keys.flatMap((_, shard) => shards[shard] === 1 ? [{ shard, from: null, isUncertain: false }] : []);
    assertEquals(losses, expected);
    assertEquals((await controller.giveUp(1)).kind, "changed");
    await controller.settled(0, { timeoutMs: 10_000 });
    const found = keys.map((key, shard) => shards[shard] === 1 ? "" : key);
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), found);
    for (const key of keys) await clerk.append(key, "new");
    // The lost group comes back. Like the old client, it is cut off from the controller and gets no newer
    // configuration.
    for (const controllerName of world.controllerNames) {
      for (const name of ["old client", ...world.namesOf(1)]) {
        simulation.network.block(name, controllerName);
        simulation.network.block(controllerName, name);
      }
    }
    for (const name of world.namesOf(1)) world.start(name);
    await simulation.sleep(3_000);
    assertEquals(typeof world.leaderOf(1), "string");
    for (const consistency of ["linearizable", "lease", "stale"] as const) {
      await assertRejects(() => old.get(lost, { timeoutMs: 2_000, consistency }), ClerkError);
    }
    await assertRejects(() => old.append(lost, "late", { timeoutMs: 2_000 }), ClerkError);
    simulation.network.heal();
    await simulation.sleep(2_000);
    for (const name of world.namesOf(1)) {
      assertEquals(world.server(name)?.groupStatus().shards.every(({ state }) => state === "lost"), true);
    }
    assertEquals(await Promise.all(keys.map((key) => old.get(key))), found.map((value) => `${value}new`));
  });
});

Deno.test("shards: no data is lost if a group dies before it has fetched its shards (64 shards)", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 64 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const keys = keysOf(64);
    const clerk = world.clerk(20_000);
    for (const key of keys) await clerk.put(key, key);
    await controller.settled();
    // Group 3 joins, is cut off from the former owners of its shards, and dies before it has fetched anything.
    const joining = controller.join(world.groups(3));
    for (const name of world.namesOf(3)) simulation.network.block("g1-1", name);
    for (const name of world.namesOf(3)) simulation.network.block("g2-1", name);
    await joining;
    await simulation.sleep(500);
    kill(world, 3);
    const { shards = [] } = await controller.query() ?? {};
    const losses = await controller.lossOf(3);
    assertEquals(losses.map(({ shard }) => shard), [...shards.keys()].filter((shard) => shards[shard] === 3));
    assertEquals(losses.every(({ from, isUncertain }) => from !== null && !isUncertain), true);
    await controller.leave([3]);
    assertEquals((await controller.giveUp(3)).kind, "changed");
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
    for (const key of keys) await clerk.append(key, "!");
    await simulation.sleep(1_000);
    // Groups 1 and 2 have dropped the shard data that they were keeping for group 3 to fetch.
    for (const name of ["g1-1", "g2-1"]) {
      const { shards: rows, obligations } = world.server(name)?.groupStatus() ?? { shards: [], obligations: 1 };
      assertEquals([rows.filter(({ state }) => state !== "serving"), obligations], [[], 0]);
    }
  });
});
