/** The readiness of a group's servers, in virtual time. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/mod.ts";
import { until } from "../../../support/until.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("readiness: a full group is ready, also with the idempotency keys of deletes", async () => {
  await inWorld(
    { groups: [1], servers: 1, shardCount: 2, maxRaftState: 2 ** 24, heapLimitOf: () => 1 },
    async (world) => {
      await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
      const [clerk, server] = [world.clerk(), world.server(world.namesOf(1)[0] ?? "")];
      const freeBytes = (): number => 2 ** 20 - (server?.status().storeBytes ?? 0);
      await clerk.put("k", "");
      await clerk.put("k", "x".repeat(freeBytes()));
      await clerk.delete("absent", { idempotencyKey: "once" });
      assertEquals([freeBytes() < 0, server?.status().notReady], [true, ""]);
    },
  );
});

slow.test("readiness: without the controller, a group is ready until an election stops it from serving", async () => {
  await inWorld({ groups: [1], shardCount: 2 }, async (world, simulation) => {
    const untilAll = (reason: RegExp): Promise<void> =>
      until(`${reason}`, () => world.servers.every((server) => reason.test(server.status().notReady ?? "?")), {
        clock: simulation.clock,
      });
    await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
    await untilAll(/^$/);
    const clerk = world.clerk();
    await clerk.put("key", "value");
    for (const name of world.controllerNames) world.kill(name);
    await simulation.sleep(5_000);
    assertEquals(world.servers.map((server) => server.status().notReady), ["", "", ""]);
    world.kill(world.leaderOf(1) ?? "");
    await untilAll(/^group 1 serves no keys/);
    await assertRejects(() => clerk.get("key", { timeoutMs: 5_000 }), ClerkError);
    world.startAll();
    await untilAll(/^$/);
  });
});

slow.test("readiness: a group is ready before it joins, and only degraded while a former owner has no leader", async () => {
  await inWorld({ groups: [1, 2], shardCount: 2 }, async (world, { clock }) => {
    const statuses = () => world.namesOf(2).map((name) => world.server(name)?.status());
    const isReady = (): boolean => statuses().every((status) => status?.notReady === "");
    const isDegraded = (): boolean => statuses().some((status) => status?.degraded?.includes("of group 1"));
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1))), [1, 2]);
    await until("the new group to be ready", isReady, { clock });
    await world.settled(numberOf(await controller.join(world.groups(2))), [1, 2]);
    for (const name of world.namesOf(1).slice(1)) world.kill(name);
    const number = numberOf(await controller.leave([1], { force: true }));
    const sinceMs = clock.monotonicMs();
    await until("the report", isDegraded, { clock, timeoutMs: 10_000 });
    assertEquals([isReady(), clock.monotonicMs() - sinceMs >= 3_000], [true, true]);
    world.startAll();
    await world.settled(number, [2]);
    assertEquals([isReady(), isDegraded()], [true, false]);
  });
});
