/** Keys with a TTL in a sharded store, in virtual time. */
import { assertAlmostEquals, assertEquals } from "@std/assert";
import { entriesOfShards } from "../../../../kv/shards/backup/file.ts";
import { exportShards, type ShardClerk } from "../../../../kv/shards/client/clerk.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { configuration, configureAll, Group, transfer } from "../some_groups.ts";

const keys = Array.from({ length: 20 }, (_, at) => `key ${String(at).padStart(2, "0")}`);

const exported = async (clerk: ShardClerk, prefix?: string) =>
  (await Array.fromAsync(exportShards(clerk, prefix))).flatMap(({ entries }) => entries);

Deno.test("shards: TTLs move with their shards, are in exports and backups, and end without a client", async () => {
  await inWorld({ groups: [1, 2], maxRaftState: 2_000 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    await clerk.put("stays", "");
    await Promise.all(keys.map((key) => clerk.put(key, "", { ttlMs: 60_000 })));
    await controller.join(world.groups(2));
    await world.settled(numberOf(await controller.leave([1])), [1, 2]);
    const entries = await exported(clerk);
    const saved = await Array.fromAsync(entriesOfShards(await world.saveShards(), { ttls: true }));
    for (const found of [entries, saved]) {
      assertEquals(
        new Map(found.map(({ key, ttlMs = 0 }) => [key, Math.ceil(ttlMs / 60_000)])),
        new Map([...keys.map((key) => [key, 1] as const), ["stays", 0]]),
      );
    }
    const remainingMs = await Promise.all(keys.map(async (key) => await clerk.ttl(key) ?? 0));
    const keyCounts = (): unknown[] => world.namesOf(2).map((name) => world.server(name)?.status().keys);
    await simulation.sleep(Math.min(...remainingMs) - 500);
    assertEquals(keyCounts(), [21, 21, 21]);
    await simulation.sleep(Math.max(...remainingMs) - Math.min(...remainingMs) + 1_500);
    assertEquals(keyCounts(), [1, 1, 1]);
  });
});

Deno.test("shards: a TTL keeps running while its group is down, and an expired key is never read", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    await Promise.all(keys.map((key) => clerk.put(key, "code", { ttlMs: 10_000 })));
    world.turnOff(1);
    await simulation.sleep(10_000);
    world.turnOn(1);
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys.map(() => ""));
  });
});

Deno.test("shards: before cluster version 7, a group refuses a shard with a TTL, as older members do", () => {
  const [one, two] = [new Group(1, 7), new Group(2, 6)];
  configureAll([one, two], firstConfiguration(1), configuration(1, 1));
  const commands = [{ kind: "putWithTtl", key: "k", value: "v", ttlMs: 60_000 }] as const;
  one.run({ kind: "shard", shard: 0, command: { kind: "plain", commands } });
  configureAll([one, two], configuration(2, 2));
  const results = one.chunks(2, 0, 2, 10_000).map((chunk) => two.run({ kind: "install", chunk }));
  assertEquals(results, [{ kind: "refused", reason: "damaged" }]);
  two.machine.usesVersion(7);
  transfer(one, two, 0, 2);
  assertEquals(two.value(0), "v");
});

Deno.test("shards: ttl(), exports and backups give the true remainder for an idle shard, and after its move", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2 }, async (world, simulation) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await controller.join(world.groups(1));
    // "a" and "b" belong to different shards.
    await clerk.put("b", "", { ttlMs: 200_000 });
    const endMs = simulation.nowMs + 200_000;
    const assertRemainders = async (): Promise<void> => {
      const saved = await Array.fromAsync(entriesOfShards(await world.saveShards(), { prefix: "b", ttls: true }));
      const [live] = await exported(clerk, "b");
      for (const ttlMs of [await clerk.ttl("b"), live?.ttlMs, saved[0]?.ttlMs]) {
        assertAlmostEquals(ttlMs ?? 0, endMs - simulation.nowMs, 1_000);
      }
    };
    for (let turn = 0; turn < 3; turn++) {
      await simulation.sleep(15_000);
      await clerk.put("a", "");
    }
    await assertRemainders();
    await simulation.sleep(15_000);
    await world.settled(numberOf(await controller.join(world.groups(2))), [1, 2]);
    await assertRemainders();
  });
});
