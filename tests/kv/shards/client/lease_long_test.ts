/**
 * Tests leases that span several shards, in virtual time. A lease's keys exist as long as the holder renews the lease,
 * even when shards move.
 */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { inWorld, numberOf } from "../in_world.ts";

const keys = Array.from({ length: 20 }, (_, at) => `key ${at}`);

Deno.test("shards: the keys of a held lease survive shard moves, and are deleted when the lease is released", async () => {
  await inWorld({ groups: [1, 2] }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const lease = await clerk.lease({ ttlMs: 2_000 });
    await clerk.put("other", "stays");
    await Promise.all(keys.map((key) => clerk.put(key, "here", { lease: lease.id })));
    await clerk.transaction({ then: [{ kind: "putWithLease", key: "last", value: "here", lease: lease.id }] });
    for (const step of [() => controller.join(world.groups(2)), () => controller.leave([1])]) {
      await world.settled(numberOf(await step()), [1, 2]);
      await simulation.sleep(5_000);
      assertEquals([await clerk.count(), lease.isHeld], [keys.length + 2, true]);
    }
    assertEquals(await lease.release(), true);
    assertEquals((await clerk.range()).entries.map(({ key }) => key), ["other"]);
    assertEquals([lease.isHeld, lease.signal.aborted, await lease.release()], [false, false, false]);
    for (const id of [lease.id, 7]) {
      const { code } = await assertRejects(() => clerk.put("late", "", { lease: id }), ClerkError);
      assertEquals(code, "unknownLease");
    }
    assertEquals((await assertRejects(() => clerk.lease({ ttlMs: 5 }), ClerkError)).code, "invalid");
  });
});

Deno.test("shards: the keys of a lease whose holder has died expire on time, even after a leader has died or the shard has moved", async () => {
  await inWorld({ groups: [1, 2], maxRaftState: 2_000 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const holder = world.clerk();
    const lease = await holder.lease({ ttlMs: 3_000 });
    await Promise.all(keys.map((key) => holder.put(key, "here", { lease: lease.id })));
    const reader = world.clerk();
    assertEquals(await reader.count(), keys.length);
    await holder.close();
    const number = numberOf(await controller.leave([1]));
    const leader = world.leaderOf(2) ?? "";
    world.kill(leader);
    await simulation.sleep(1_500);
    world.start(leader);
    assertEquals(await reader.count(), keys.length);
    await simulation.sleep(3_000);
    // The keys are deleted without any client call.
    await world.settled(number, [1, 2]);
    const keyCounts = world.namesOf(2).map((name) => world.server(name)?.status().keys);
    assertEquals(keyCounts, [0, 0, 0]);
  });
});
