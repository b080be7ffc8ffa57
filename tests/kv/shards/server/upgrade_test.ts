/** Tests groups whose cluster version is older than this release serves. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../mod.ts";
import { minWireVersion } from "../../../../raft/core/version.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";
import { numberOf } from "../in_world.ts";
import { wideText } from "../../../releases/old_disks/programs.ts";
import { restoreOldDisks } from "../../../releases/old_disks/restore.ts";
import { simulate } from "../../../support/simulate.ts";

/** Runs `test` on a store of cluster version 3, whose only shard is in group 2. Group 1 is new, and has not joined. */
function withOldGroup(test: (world: ShardedWorld, simulation: Simulation) => Promise<void>): Promise<void> {
  const start = (simulation: Simulation) =>
    new ShardedWorld(simulation, {
      ...{ groups: [1, 2], servers: 1, shardCount: 1, upgradeAfterMs: Infinity },
      heapLimitOf: () => 1,
      versionOf: () => minWireVersion,
    });
  return simulate({ start, limitMs: 300_000 }, async (world, simulation) => {
    await restoreOldDisks(simulation, "sharded store, version 3", "data");
    world.startAll();
    await until("group 2", () => world.leaderOf(2) !== undefined, { clock: simulation.clock });
    await test(world, simulation);
  });
}

Deno.test("shards: the first call on an old group waits for no election timeout, and follows the migrations", () =>
  withOldGroup(async (world, simulation) => {
    const [clerk, startMs] = [world.clerk(), simulation.nowMs];
    // The quota is 1 MiB, of which the two stored values take 600 kB.
    const large = "x".repeat(500_000);
    assertEquals((await assertRejects(() => clerk.put("c", large), ClerkError)).code, "storeFull");
    assert(simulation.nowMs - startMs < 250, `the call took ${simulation.nowMs - startMs} ms`);
    assertEquals(world.server("g2-1")?.status().clusterVersion, minWireVersion);
    assertEquals([await clerk.get("b") === wideText(300_000), await clerk.delete("a")], [true, true]);
    await clerk.put("c", large);
  }));

slow.test("shards: after the migration of an old group, key versions move with its shard in both directions", () =>
  withOldGroup(async (world) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await world.settled(numberOf(await controller.join(world.groups(1))), [1, 2]);
    for (const value of ["a", "b", "c"]) await clerk.put("key", value);
    for (const [group, version] of [[1, 4], [2, 5]] as const) {
      await clerk.delete("key");
      await controller.settled(numberOf(await controller.move(0, group)));
      await clerk.put("key", "d");
      assertEquals(await clerk.getWithVersion("key"), { value: "d", version });
    }
  }));
