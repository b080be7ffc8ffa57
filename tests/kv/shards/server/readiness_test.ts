/** The readiness of a group's servers, in virtual time. */
import { assertEquals, assertRejects } from "@std/assert";
import { idempotencyKeysSince } from "../../../../kv/version.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { inWorld, numberOf } from "../in_world.ts";

Deno.test("readiness: a shard that waits for its group's upgrade does not hold up that upgrade", async () => {
  const versionOf = (group: number): number => group === 2 ? idempotencyKeysSince - 1 : currentVersion;
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2, versionOf }, async (world) => {
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1, 2))), [1, 2]);
    // This key belongs to shard 0, in group 1.
    await world.clerk().put("a", "v", { idempotencyKey: "once" });
    const number = numberOf(await controller.move(0, 2));
    await assertRejects(() => controller.settled(number, { timeoutMs: 10_000 }), Error, "need cluster version");
    assertEquals(world.server(world.namesOf(2)[0] ?? "")?.status().notReady, "");
  });
});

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
