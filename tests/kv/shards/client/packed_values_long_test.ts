/** A shard with enough keys to keep them in slabs, as its clients see it. */
import { assertEquals } from "@std/assert";
import { entriesOfShards } from "../../../../kv/shards/backup/file.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { inWorld, numberOf } from "../in_world.ts";

const keys = Array.from({ length: 300 }, (_, at) => `${at % 2 === 0 ? "é" : "€"}${at}`).sort();
const strings = ["", "ascii", "\ufeffé", "😀".repeat(20), "x".repeat(300)];

Deno.test("shards: packed values and TTLs survive overwrites during a move, a restart and a backup", async () => {
  using _packAll = setThresholds({ "kvEntry.smallStoreKeys": 0 });
  await inWorld({ groups: [1, 2], shardCount: 1, maxRaftState: 20_000 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const textAt = (at: number): string => strings[at % strings.length] ?? "";
    const write = (shift: number): Promise<unknown> =>
      Promise.all(keys.map((key, at) => clerk.put(key, textAt(at + shift), { ttlMs: 60_000 })));
    await write(0);
    await controller.join(world.groups(2));
    const [change] = await Promise.all([controller.leave([1]), write(1).then(() => write(2))]);
    await world.settled(numberOf(change), [1, 2]);
    world.turnOff(2);
    world.turnOn(2);

    const expected = keys.map((_, at) => textAt(at + 2));
    assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), expected);
    const saved = await Array.fromAsync(entriesOfShards(await world.saveShards(), { ttls: true }));
    assertEquals(saved.map(({ value }) => value), expected);
    assertEquals(saved.filter(({ ttlMs }) => ttlMs !== undefined).map(({ key }) => key), keys);
    await simulation.sleep(62_000);
    assertEquals(world.namesOf(2).map((name) => world.server(name)?.status().keys), [0, 0, 0]);
  });
});
