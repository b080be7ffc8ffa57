/** The check before a move needs the answers of the groups that have the shards. Their silence is not a size of 0. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { clusterNameOf, shardOf } from "../../../../kv/shards/config.ts";
import { Connections } from "../../../../kv/shards/connections.ts";
import { groupStatusRequest } from "../../../../kv/shards/protocol.ts";
import { inWorld, numberOf } from "../in_world.ts";
import type { ShardedWorld } from "../../../support/sharded_world.ts";
import { slow } from "../../../support/slow.ts";
import { captureWarnings } from "../../../support/warnings.ts";

/** Group 2 has a quota of 1 MiB. */
const smallSecondGroup = {
  groups: [1, 2],
  servers: 1,
  shardCount: 2,
  maxRaftState: 2 ** 24,
  heapLimitOf: (group) => group === 2 ? 1 : 2 ** 32,
};

/** Writes more than group 2's quota to shard 1, which that group gets when it joins. */
async function fillShard(world: ShardedWorld) {
  const keys = [..."abcdefghijklmnop"].filter((key) => shardOf(key, 2) === 1).slice(0, 3);
  for (const key of keys) await world.clerk().put(key, "x".repeat(400_000));
}

slow.test("silent sources: a join sees the sizes if the groups have started together with the controller", async () => {
  await inWorld({ ...smallSecondGroup, servers: 3 }, async (world) => {
    using warnings = captureWarnings();
    const heal = world.cutOff(world.namesOf(1), world.namesOf(1));
    const controller = world.controller();
    // The join waits for the bootstrap, so it has connected before.
    const bootstrap = (waits) => /has not formed a cluster/.test(waits[0].reason) && heal();
    await controller.join(world.groups(1), { onWaiting: bootstrap });
    await fillShard(world);
    assertEquals((await controller.join(world.groups(2))).kind, "fullReceiver");
    assertEquals(warnings.lines, []);
  });
});

Deno.test("silent sources: a caller that expects a cluster id does not end another caller's request", async () => {
  await inWorld({ groups: [1], servers: 2 }, async (world, simulation) => {
    const heal = world.cutOff(["g1-1"], ["g1-2"]);
    const connections = new Connections({ ...simulation.process("operator").start(), connectTimeoutMs: 1_000 });
    const anyCluster = { address: world.addressOf("g1-1"), clusterName: clusterNameOf(1), clusterId: "" };
    while (world.server("g1-1") === undefined) await simulation.sleep(10);
    assertEquals((await connections.open(anyCluster)).server.clusterId, "");

    heal();
    while (world.server("g1-1").groupStatus().clusterId === "") await simulation.sleep(10);
    const { clusterId } = world.server("g1-1").groupStatus();
    const replies = await Promise.all(
      [anyCluster, { ...anyCluster, clusterId }].map((server) => connections.ask(server, groupStatusRequest, 1_000)),
    );
    assertEquals(replies.map((reply) => reply !== null), [true, true]);
  });
});

slow.test("silent sources: a source that restarts is asked again, until it has applied its log", async () => {
  await inWorld(smallSecondGroup, async (world, simulation) => {
    using warnings = captureWarnings();
    const controller = world.controller();
    await controller.join(world.groups(1));
    await fillShard(world);
    world.turnOff(1);
    const joining = controller.join(world.groups(2));
    await simulation.sleep(1_000);
    world.turnOn(1);
    assertEquals((await joining).kind, "fullReceiver");
    assertEquals(warnings.lines, []);
  });
});

slow.test("silent sources: a join that has waited long for its group still asks the source again", async () => {
  await inWorld(smallSecondGroup, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await fillShard(world);
    world.turnOff(1);
    world.turnOff(2);
    const joining = controller.join(world.groups(2));
    await simulation.sleep(10_000);
    world.turnOn(2);
    await simulation.sleep(2_000);
    world.turnOn(1);
    assertEquals((await joining).kind, "fullReceiver");
  });
});

for (const timeoutMs of [Infinity, 1_100, 700]) {
  slow.test(`silent sources: one that stays silent can leave, with a warning; timeout ${timeoutMs}`, async () => {
    await inWorld({ groups: [1, 2], servers: 1, shardCount: 2 }, async (world, simulation) => {
      using warnings = captureWarnings();
      const controller = world.controller();
      await controller.settled(numberOf(await controller.join(world.groups(1, 2))));
      // Each attempt to ask it takes its whole timeout.
      simulation.network.disconnect("g1-1");
      const startMs = simulation.nowMs;
      assertEquals((await controller.leave([1], { timeoutMs })).kind, "changed");
      assert(simulation.nowMs - startMs < 3_200);
      assertEquals(warnings.lines.length, 1);
      assertMatch(warnings.lines[0], /cannot check .* group 1: none of its servers answers/);
    });
  });
}

slow.test("silent sources: a change that is aborted while it waits is not made, and does not warn", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 2 }, async (world, simulation) => {
    using warnings = captureWarnings();
    const controller = world.controller();
    const { number } = await controller.settled(numberOf(await controller.join(world.groups(1, 2))));
    world.turnOff(1);
    const stop = new AbortController();
    simulation.sleep(1_000).then(() => stop.abort());
    const error = await assertRejects(() => controller.leave([1], { signal: stop.signal }));
    assertEquals([error.code, (await controller.query()).number, warnings.lines], ["aborted", number, []]);
  });
});

slow.test("silent sources: a silent group counts only if the receiver needs data from it", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 6 }, async (world, simulation) => {
    using warnings = captureWarnings();
    const controller = world.controller();
    const { shards } = await controller.settled(numberOf(await controller.join(world.groups(1, 2, 3))));
    world.turnOff(3);
    const startMs = simulation.nowMs;
    await controller.move(shards.indexOf(1), 2);
    assert(simulation.nowMs - startMs < 500);
    assertEquals(warnings.lines, []);

    const stuck = shards.indexOf(3);
    const number = numberOf(await controller.move(stuck, 2, { force: true }));
    await controller.known(number);
    await controller.move(stuck, 1);
    assertMatch(warnings.lines.join(), /group 3: none of its servers answers/);
  });
});

slow.test("silent sources: a change that has waited long for the controller still asks the source again", async () => {
  await inWorld(smallSecondGroup, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.settled(numberOf(await controller.move(1, 1)));
    await fillShard(world);
    world.kill("c1");
    world.turnOff(1);
    const moving = controller.move(1, 2);
    await simulation.sleep(4_000);
    world.start("c1");
    await simulation.sleep(2_000);
    world.turnOn(1);
    assertEquals((await moving).kind, "fullReceiver");
  });
});

for (const delayMs of [0, 1_000]) {
  slow.test(`silent sources: a shard that is still at a group that has left counts, ${delayMs} ms later`, async () => {
    await inWorld({ ...smallSecondGroup, groups: [1, 2, 3] }, async (world, simulation) => {
      using warnings = captureWarnings();
      const controller = world.controller();
      await controller.join(world.groups(1));
      await fillShard(world);
      await controller.settled(numberOf(await controller.join(world.groups(3))));
      await controller.settled(numberOf(await controller.move(1, 1)));
      world.cutOff(world.namesOf(1), world.namesOf(3));
      await controller.leave([1]);
      await simulation.sleep(delayMs);
      assertEquals([(await controller.join(world.groups(2))).kind, warnings.lines], ["fullReceiver", []]);
    });
  });
}
