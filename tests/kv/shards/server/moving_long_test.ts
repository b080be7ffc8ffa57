/**
 * Tests moving shards between groups, in virtual time. No data may be lost, no write may be executed twice, and no
 * former owner may keep a shard's data after the move.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { Lock } from "../../../../kv/client/lock.ts";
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

Deno.test("shards: when the last group leaves, its data goes to the next group that joins", async () => {
  await inWorld({ groups: [1, 2], servers: 1 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, key);
    await world.settled(numberOf(await controller.leave([1])), [1]);
    const error = await assertRejects(() => clerk.get("key 3", { timeoutMs: 1_000 }), ClerkError);
    assertEquals(error.code, "timeout");
    await controller.join(world.groups(1));
    assertEquals(await clerk.get("key 3"), "key 3");
    await controller.leave([1]);
    const number = numberOf(await controller.join(world.groups(2)));
    for (const key of keys) assertEquals(await clerk.get(key), key);
    await world.settled(number, [1, 2]);
    assertEquals(world.server("g1-1")?.groupStatus().shards, []);
  });
});

Deno.test("shards: when all groups leave in quick succession, settled() resolves only when the last group to leave has all the data", async () => {
  await inWorld({ groups: [1, 2], servers: 1 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, key);
    await controller.leave([1]);
    const number = numberOf(await controller.leave([2]));
    await controller.settled(number, { timeoutMs: 10_000 });
    assertEquals(await controller.lossOf(1), []);
    world.turnOff(1);
    await controller.settled(number, { timeoutMs: 10_000 });
  });
});

Deno.test("shards: ranges, counts and prefix deletes span all shards; a transaction is limited to one shard", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 5 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    const sorted = keys.toSorted();
    for (const key of keys) await clerk.put(key, key);
    await clerk.put("other", "1");
    const scanned: string[] = [];
    for await (const { key, value } of clerk.scan({ prefix: "key", limit: 4 })) scanned.push(`${key}=${value}`);
    assertEquals(scanned, sorted.map((key) => `${key}=${key}`));
    const back = await clerk.keys({ reverse: true, limit: 3, to: "other" });
    assertEquals(back.entries.map(({ key }) => key), sorted.toReversed().slice(0, 3));
    assertEquals(back.cursor, sorted.at(-3));
    assertEquals(await clerk.count(), keys.length + 1);
    const page = await clerk.range();
    assertEquals((await clerk.range()).index, page.index);
    await clerk.put("other", "2");
    assertEquals((await clerk.range()).index, page.index + 1);
    assertEquals(
      await clerk.transaction({ compare: [{ key: "other", value: "2" }], then: [{ kind: "delete", key: "other" }] }),
      true,
    );
    const across = { then: keys.map((key) => ({ kind: "delete", key } as const)) };
    const error = await assertRejects(() => clerk.transaction(across), ClerkError);
    assertEquals(error.code, "crossShard");
    assertEquals(await clerk.deletePrefix("key 1"), 11);
    assertEquals(await clerk.count(), keys.length - 11);
  });
});

Deno.test("shards: an unreachable server does not cost a timeout for each chunk of a shard", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1, pieceBytes: 100 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, "x".repeat(200));
    // Disconnect the server that the new owner asks first.
    const [first = ""] = world.namesOf(1);
    simulation.network.disconnect(first);
    await controller.join(world.groups(2));
    await controller.move(0, 2);
    await controller.settled(0, { timeoutMs: 10_000 });
    assertEquals(await clerk.get("key 3"), "x".repeat(200));
  });
});

Deno.test("shards: the error of a multi-step call reports the call's total timeout, not the time left for the last step", async () => {
  await inWorld({ groups: [1, 2] }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.settled();
    for (const name of world.groupNames) world.kill(name);
    const messageOf = async (call: Promise<unknown>): Promise<string> => {
      const startedMs = simulation.nowMs;
      const { code, message } = await assertRejects(() => call, ClerkError);
      assertEquals([code, Math.round((simulation.nowMs - startedMs) / 100)], ["timeout", 20]);
      return message;
    };
    const timeoutMs = 2_000;
    const late = 'Cannot get "key": no answer within 2000 ms; Cannot connect to ';
    assertStringIncludes(await messageOf(world.clerk().get("key", { timeoutMs })), late);
    assertStringIncludes(await messageOf(world.clerk(timeoutMs).get("key")), late);
    const settling = messageOf(controller.settled(0, { timeoutMs }));
    await simulation.sleep(1_000);
    for (const name of world.controllerNames) world.kill(name);
    const text = "Cannot find out which groups own the shards: no answer from the controller within 2000 ms";
    assertEquals(await settling, text);
    assertEquals(await messageOf(controller.join(world.groups(1), { timeoutMs })), text);
    assertEquals(await messageOf(world.clerk().get("key", { timeoutMs })), text);
  });
});

Deno.test("shards: a call with an invalid argument fails, and the next call works", async () => {
  await inWorld({ groups: [1] }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const wrong = JSON.parse("null");
    const calls = [
      () => clerk.put(wrong, "v"),
      () => clerk.put("k", wrong),
      () => clerk.putJson("k", undefined),
      () => clerk.get(wrong),
      () => clerk.transaction(wrong),
      () => clerk.transaction({ then: [{ kind: "put", key: wrong, value: "v" }] }),
      () => clerk.range({ limit: -1 }),
      () => clerk.count({ timeoutMs: NaN }),
      () => clerk.acquireLock(wrong, 1_000),
    ];
    for (const [turn, call] of calls.entries()) {
      assertEquals((await assertRejects(async () => await call(), ClerkError)).code, "invalid", `${call}`);
      await clerk.putJson("k", { turn });
      assertEquals(await clerk.getJson("k"), { turn });
    }
  });
});
