/** Moves of shards to and from groups that leave or are partly unreachable. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { until } from "../../../support/until.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";
import { leaveEvenLast } from "../../../support/last_group.ts";

const keys = Array.from({ length: 30 }, (_, at) => `key ${at}`);

slow.test("shards: the last group cannot leave; if it has, its data goes to the next group that joins", async () => {
  await inWorld({ groups: [1, 2], servers: 1 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, key);
    assertEquals(await controller.leave([1], { force: true }), { kind: "noGroups" });
    await world.settled(numberOf(await leaveEvenLast(controller, [1])), [1]);
    const error = await assertRejects(() => clerk.get("key 3", { timeoutMs: 1_000 }), ClerkError);
    assertEquals(error.code, "timeout");
    await controller.join(world.groups(1));
    assertEquals(await clerk.get("key 3"), "key 3");
    await leaveEvenLast(controller, [1]);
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
    await leaveEvenLast(controller, [1]);
    const number = numberOf(await leaveEvenLast(controller, [2]));
    await controller.settled(number, { timeoutMs: 10_000 });
    assertEquals(await controller.lossOf(1), []);
    world.turnOff(1);
    await controller.settled(number, { timeoutMs: 10_000 });
  });
});

slow.test("shards: an unreachable server does not cost a timeout for each chunk of a shard", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1, chunkBytes: 100 }, async (world, simulation) => {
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

slow.test("shards: a shard moves although its new owner reaches only followers of the former owner", async () => {
  await inWorld({ groups: [1, 2], shardCount: 1 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    await clerk.put("color", "blue");
    const leader = world.leaderOf(1) ?? "";
    simulation.network.partition([[leader], world.namesOf(2)]);
    await controller.join(world.groups(2));
    await controller.move(0, 2);
    const isServed = () => world.server(world.leaderOf(2) ?? "")?.groupStatus().shards[0]?.state === "serving";
    await until("the new owner to serve the shard", isServed, { clock: simulation.clock });
    assertEquals([world.leaderOf(1), await clerk.get("color")], [leader, "blue"]);
  });
});
