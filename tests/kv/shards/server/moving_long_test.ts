/**
 * Tests moving shards between groups, in virtual time. No data may be lost, no write may be executed twice, and no
 * former owner may keep a shard's data after the move.
 */
import { assertEquals } from "@std/assert";
import { Lock } from "../../../../kv/client/locks/lock.ts";
import { inWorld, numberOf } from "../in_world.ts";

const keys = Array.from({ length: 30 }, (_, at) => `key ${at}`);

Deno.test("shards: keys, versions, sessions and locks move with their shards", async () => {
  await inWorld({ groups: [1, 2] }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, `${key}:`);
    for (const key of keys) await clerk.append(key, "one");
    const lock = new Lock(clerk, "lock", { leaseMs: 60_000 });
    const held = await lock.acquire();
    await controller.join(world.groups(2));
    const number = numberOf(await controller.leave([1]));
    for (const key of keys) {
      assertEquals(await clerk.getWithVersion(key), { value: `${key}:one`, version: 2 });
      assertEquals(await clerk.get(key, { consistency: "lease" }), `${key}:one`);
    }
    assertEquals(await lock.tryAcquire(), null);
    assertEquals(await held.release(), true);
    const again = await lock.acquire();
    assertEquals(again.token > held.token, true);
    await again.release();
    assertEquals(await controller.released(2, { timeoutMs: 1_000 }), false);
    assertEquals(await controller.released(1), true);
    for (const name of world.namesOf(1)) world.kill(name);
    for (const key of keys) await clerk.append(key, "two");
    for (const name of world.namesOf(1)) world.start(name);
    await world.settled(number, [1, 2]);
    for (const name of world.namesOf(1)) assertEquals(world.server(name)?.groupStatus().shards, []);
    const statuses = () => world.namesOf(2).map((name) => world.server(name)?.status());
    const distinct = (values: readonly (string | number | undefined)[]): number => new Set(values).size;
    while (distinct(statuses().map((status) => status?.lastApplied)) > 1) await simulation.sleep(10);
    assertEquals(distinct(statuses().map((status) => status?.hash)), 1);
  });
});

Deno.test("shards: clients append while shards move and leaders die; each append is executed once", async () => {
  await inWorld({ groups: [1, 2, 3], maxRaftState: 2_000 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    let isDone = false;
    const clients = Array.from({ length: 5 }, async (_, client) => {
      const clerk = world.clerk();
      for (let turn = 0;; turn++) {
        if (isDone) return turn;
        await clerk.append(`key ${client}`, `${client}.${turn};`);
        await clerk.append("shared", `${client}.${turn};`);
      }
    });
    const steps = [
      () => controller.join(world.groups(3)),
      () => controller.leave([1]),
      () => controller.move(0, 3),
      () => controller.join(world.groups(1)),
      () => controller.leave([2, 3]),
      () => controller.join(world.groups(2)),
    ];
    let number = 0;
    for (const step of steps) {
      const change = await step();
      if (change.kind === "changed") number = change.configuration.number;
      await simulation.sleep(300);
      for (const group of [1, 2, 3]) {
        const name = world.leaderOf(group);
        if (name === undefined) continue;
        world.kill(name, { kind: "power" });
        simulation.scheduler.after(400, () => world.start(name));
      }
      await simulation.sleep(1_500);
    }
    isDone = true;
    const turns = await Promise.all(clients);
    const reader = world.clerk();
    const shared = await reader.get("shared");
    for (const [client, count] of turns.entries()) {
      const expected = Array.from({ length: count }, (_, turn) => `${client}.${turn};`);
      assertEquals(await reader.get(`key ${client}`), expected.join(""));
      const found = shared.split(";").filter((part) => part.startsWith(`${client}.`)).map((part) => `${part};`);
      assertEquals(found, expected);
      assertEquals(count > 10, true);
    }
    await world.settled(number, [1, 2, 3]);
  });
});

Deno.test("shards: a large shard moves in chunks, and the move survives a leader change in both groups", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1, maxRaftState: 100_000 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const value = "x".repeat(300_000);
    for (const key of keys) await clerk.put(key, `${key}${value}`);
    await controller.join(world.groups(2));
    const number = numberOf(await controller.move(0, 2));
    const progress = (): number =>
      Math.max(0, ...world.namesOf(2).map((name) => world.server(name)?.groupStatus().shards[0]?.bytes ?? 0));
    while (progress() < 1_000_000) await simulation.sleep(1);
    for (const group of [1, 2]) {
      const name = world.leaderOf(group);
      if (name === undefined) continue;
      world.kill(name, { kind: "power" });
      simulation.scheduler.after(2_000, () => world.start(name));
    }
    assertEquals((await clerk.get("key 7")).length, value.length + 5);
    for (const key of keys) assertEquals(await clerk.get(key), `${key}${value}`);
    await world.settled(number, [1, 2]);
    const keyCounts = [1, 2].map((group) => world.server(world.namesOf(group)[0] ?? "")?.status().keys);
    assertEquals(keyCounts, [0, keys.length]);
  });
});
