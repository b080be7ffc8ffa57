/** Tests moves between groups with different clocks and cluster versions, also with the last release. */
import { assertAlmostEquals, assertEquals, assertStringIncludes } from "@std/assert";
import { entriesOfShards } from "../../../../kv/shards/backup/file.ts";
import { oldReceiverText } from "../../../../kv/shards/reports.ts";
import { currentVersion, minWireVersion } from "../../../../raft/core/version.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { importLastRelease } from "../../../support/last_release.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { inWorld, numberOf } from "../in_world.ts";

const hourMs = 3_600_000;
const twoGroups = { groups: [1, 2], servers: 1, shardCount: 1 };

/** Gives the only shard to group 1, and sets the clock of group 2, which has not joined. */
async function startSkewed(world: ShardedWorld, simulation: Simulation, skewMs: number): Promise<void> {
  simulation.process("g2-1").time.jumpWall(skewMs);
  world.wipe(2);
  await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
}

for (const skewMs of [8 * hourMs, -8 * hourMs]) {
  Deno.test(`shards: a TTL is read, exported and removed on time by a group whose clock is ${skewMs} ms off`, () =>
    inWorld(twoGroups, async (world, simulation) => {
      await startSkewed(world, simulation, skewMs);
      const [controller, clerk] = [world.controller(), world.clerk()];
      await clerk.put("key", "v", { ttlMs: 10_000 });
      await controller.join(world.groups(2));
      await controller.settled(numberOf(await controller.leave([1])));
      await simulation.sleep(2_000);
      const remainingMs = await clerk.ttl("key") ?? 0;
      assertAlmostEquals(remainingMs, 7_500, 500);
      const [saved] = await Array.fromAsync(entriesOfShards(await world.saveShards(), { ttls: true }));
      assertAlmostEquals(saved?.ttlMs ?? 0, remainingMs, 2_000);
      await simulation.sleep((await clerk.ttl("key") ?? 0) - 100);
      assertEquals(world.server("g2-1")?.status().keys, 1);
      await simulation.sleep(200);
      assertEquals(world.server("g2-1")?.status().keys, 0);
    }));
}

slow.test("shards: TTLs count the time since a backup, and locks do not", () =>
  inWorld(twoGroups, async (world, simulation) => {
    await startSkewed(world, simulation, 0);
    await world.clerk().put("key", "v", { ttlMs: 60_000 });
    await world.clerk().acquireLock("lock", 60_000);
    const backup = await world.saveShards();
    simulation.process("g2-1").time.jumpWall(hourMs);
    world.turnOff(1);
    world.wipeController();
    world.wipe(2);
    await world.restoreShards(backup, 2);
    const clerk = world.clerk();
    assertEquals([await clerk.get("key"), (await clerk.lockState("lock")).token > 0], ["", true]);
  }));

for (const upgradeAfterMs of [undefined, Infinity]) {
  slow.test(`shards: a move to the last release waits for its upgrade, with upgradeAfterMs ${upgradeAfterMs}`, async () => {
    const release = await importLastRelease();
    let isUpgraded = false;
    const releaseOf = (group: number) => group === 2 && !isUpgraded ? release : undefined;
    await inWorld({ ...twoGroups, shardCount: 4, releaseOf, upgradeAfterMs }, async (world, simulation) => {
      await startSkewed(world, simulation, -hourMs);
      const [controller, clerk] = [world.controller(), world.clerk()];
      const keys = [..."abcdefgh"];
      for (const key of keys) await clerk.put(key, key, { ttlMs: 200_000 });
      const problem = oldReceiverText(minWireVersion, currentVersion);
      const refusal = await controller.join(world.groups(2), { timeoutMs: 2_000 });
      assertEquals(refusal, { kind: "silentReceiver", group: 2, problem });

      await controller.join(world.groups(2), { force: true });
      const number = numberOf(await controller.leave([1], { force: true }));
      await simulation.sleep(5_000);
      for (const key of keys) assertEquals(await clerk.get(key), key, "the former owner must still serve the shards");
      assertStringIncludes(JSON.stringify(world.server("g2-1")?.status()), "nothing arrives");

      isUpgraded = true;
      world.turnOff(2);
      world.turnOn(2);
      await controller.settled(number);
      for (const key of keys) assertAlmostEquals(await clerk.ttl(key) ?? 0, 200_000 - simulation.nowMs, 10_000);
    });
  });
}
