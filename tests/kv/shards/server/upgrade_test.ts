/** Tests groups whose cluster version is older than this release serves. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../mod.ts";
import { oldReceiverText } from "../../../../kv/shards/reports.ts";
import { minWireVersion } from "../../../../raft/core/version.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { importOldestPeer } from "../../../support/oldest_peer.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";
import { inWorld, numberOf } from "../in_world.ts";

/** Runs `test` while 0.15.0 holds group 2 at cluster version 3. `upgrade` restarts it with this release. */
async function withOldGroup(
  test: (world: ShardedWorld, upgrade: () => void, simulation: Simulation) => Promise<void>,
): Promise<void> {
  const release = await importOldestPeer();
  let [version, isUpgraded] = [3, false];
  await inWorld({
    ...{ groups: [1, 2], servers: 1, shardCount: 1, upgradeAfterMs: Infinity, heapLimitOf: () => 1 },
    versionOf: (group) => group === 2 ? version : minWireVersion,
    releaseOf: (group) => group === 2 && !isUpgraded ? release : undefined,
  }, async (world, simulation) => {
    const restart = (): void => {
      world.turnOff(2);
      world.turnOn(2);
    };
    await until("group 2", () => world.leaderOf(2) !== undefined, { clock: simulation.clock });
    version = minWireVersion;
    restart();
    await test(world, () => {
      isUpgraded = true;
      restart();
    }, simulation);
  });
}

Deno.test("shards: the first call on an old group waits for no election timeout, and follows the migrations", () =>
  withOldGroup(async (world, upgrade, simulation) => {
    // 300 kB of UTF-8, and 600 kB of memory. The quota is 1 MiB.
    const wide = "€".padEnd(300_000, "x");
    await world.controller().join(world.groups(2), { force: true });
    for (const key of ["a", "b"]) await world.clerk().put(key, wide);
    assertEquals(world.server("g2-1")?.status().clusterVersion, 3);
    upgrade();
    await until("group 2", () => world.leaderOf(2) !== undefined, { clock: simulation.clock });
    const [clerk, startMs] = [world.clerk(), simulation.nowMs];
    assertEquals((await assertRejects(() => clerk.put("c", ""), ClerkError)).code, "storeFull");
    assert(simulation.nowMs - startMs < 250, `the call took ${simulation.nowMs - startMs} ms`);
    assertEquals([await clerk.get("b") === wide, await clerk.delete("a")], [true, true]);
    await clerk.put("c", "");
  }));

slow.test("shards: no shard moves to a group of an old version; after its migration, key versions move too", () =>
  withOldGroup(async (world, upgrade) => {
    const [controller, clerk] = [world.controller(), world.clerk()];
    await world.settled(numberOf(await controller.join(world.groups(1, 2), { force: true })), [1, 2]);
    for (const value of ["a", "b", "c"]) await clerk.put("key", value);
    await clerk.delete("key");
    const problem = oldReceiverText(3, minWireVersion);
    assertEquals(await controller.move(0, 2), { kind: "silentReceiver", group: 2, problem });
    upgrade();
    await controller.settled(numberOf(await controller.move(0, 2)));
    await clerk.put("key", "d");
    assertEquals(await clerk.getWithVersion("key"), { value: "d", version: 4 });
  }));
