/** The order in which a group fetches its shards. */
import { assertEquals } from "@std/assert";
import { CopyReaders } from "../../../../kv/shards/machine/copy_readers.ts";
import { inWorld } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

slow.test("shards: shards that their former owner is still waiting for do not hold up one that it has", async () => {
  await inWorld({ groups: [1, 2, 3], shardCount: 3 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2, 3));
    for (const [shard, group] of [1, 1, 2].entries()) await controller.move(shard, group);
    await controller.settled();
    world.turnOff(1);
    // Each refused fetch now waits for a timeout, and so takes longer than the pause before its retry.
    simulation.network.disconnect(world.namesOf(2).find((name) => name !== world.leaderOf(2)) ?? "");
    for (const [shard, group] of [[0, 2], [1, 2], [0, 3], [1, 3], [2, 3]] as const) {
      await controller.move(shard, group, { force: true });
    }
    await simulation.sleep(5_000);
    const shards = world.server(world.leaderOf(3) ?? "")?.groupStatus().shards;
    assertEquals(shards?.map(({ state }) => state), ["gaining", "gaining", "serving"]);
  });
});

slow.test("shards: a damaged copy does not hold up the other shards of its group, and moves once it is intact", async () => {
  const { read } = CopyReaders.prototype;
  let [damaged, isDamaged] = [-1, true];
  CopyReaders.prototype.read = function (copy, offset) {
    const chunk = read.call(this, copy, offset);
    if (damaged < 0) damaged = copy.shard;
    return chunk !== null && isDamaged && copy.shard === damaged
      ? { ...chunk, bytes: chunk.bytes.map(() => 0xff) }
      : chunk;
  };
  using _damage = { [Symbol.dispose]: () => void (CopyReaders.prototype.read = read) };
  await inWorld({ groups: [1, 2], shardCount: 3 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    await controller.settled();
    await controller.join(world.groups(2));
    await controller.leave([1]);
    await simulation.sleep(5_000);
    const shards = world.server(world.leaderOf(2) ?? "")?.groupStatus().shards;
    assertEquals(shards?.filter(({ state }) => state !== "serving").map(({ shard }) => shard), [damaged]);
    isDamaged = false;
    await controller.settled();
  });
});
