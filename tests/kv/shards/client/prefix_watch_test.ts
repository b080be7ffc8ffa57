/** A prefix watch has one long poll per group. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import type { Watch } from "../../../../kv/client/watches/watch.ts";
import { shardOf } from "../../../../kv/shards/config.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

async function nextKeys(watch: Watch, count: number): Promise<string[]> {
  const keys: string[] = [];
  while (keys.length < count) {
    const { value } = await watch.next();
    keys.push(value?.kind === "put" ? value.key : "");
  }
  return keys;
}

slow.test("shards: an idle prefix watch sends one request per group and period, also after shards have moved", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 32, maxRaftState: 2 ** 20 }, async (world, simulation) => {
    const controller = world.controller();
    await world.settled(numberOf(await controller.join(world.groups(1))), [1]);
    const watch = world.clerk().watch({ prefix: "k" });
    const watcher = world.clientNames.at(-1);
    const keys = Array.from({ length: 64 }, (_, at) => `k${at}`);
    const seen = nextKeys(watch, keys.length);
    await watch.started;
    await world.settled(numberOf(await controller.join(world.groups(2))), [1, 2]);
    await simulation.sleep(6_000);
    let requests = 0;
    simulation.network.intercept(({ from, kind }) => {
      if (from === watcher && kind === "request") requests++;
      return null;
    });
    await simulation.sleep(10_000);
    assertEquals(requests, 2 * 2);
    const clerk = world.clerk();
    for (const key of keys) await clerk.put(key, "");
    assertEquals((await seen).sort(), keys.sort());
    assert(requests <= 2 * 2 + keys.length + 2, `${requests} requests`);
  });
});

slow.test("shards: a prefix watch gets all changes when they exceed one answer, and ends with its Clerk", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 4, maxRaftState: 2 ** 30 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const watch = clerk.watch({ prefix: "" });
    await watch.started;
    const keys = Array.from({ length: 12 }, (_, at) => `k${at}`);
    for (const key of keys) await clerk.put(key, "x".repeat(400_000));
    assertEquals((await nextKeys(watch, keys.length)).sort(), keys.sort());
    const failure = assertRejects(() => watch.next(), ClerkError);
    await clerk.close();
    assertEquals((await failure).code, "closed");
  });
});

Deno.test("shards: a watch resumes within one hash tag, and refuses the index of a page of all shards", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 4, hashTags: true }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    await clerk.put("{ada}/1", "");
    const [own, all] = [await clerk.range({ prefix: "{ada}/" }), await clerk.range()];
    await clerk.put("{ada}/2", "");
    assertEquals(await nextKeys(world.clerk().watch({ prefix: "{ada}/" }, { fromIndex: own.index + 1 }), 1), [
      "{ada}/2",
    ]);
    const watch = clerk.watch({ key: "{ada}/2" }, { fromIndex: all.index + 1 });
    assertStringIncludes((await assertRejects(() => watch.next(), ClerkError)).message, "a sum over all shards");
  });
});

Deno.test("shards: without hash tags, a prefix that looks like a tag cannot be watched from an index", async () => {
  await inWorld({ groups: [1], servers: 1, shardCount: 4 }, async (world) => {
    await world.controller().join(world.groups(1));
    const watch = world.clerk().watch({ prefix: "{ada}/" }, { fromIndex: 1 });
    await assertRejects(() => watch.next(), ClerkError, "each shard has its own indexes");
  });
});

slow.test("shards: a prefix watch follows the other shards while one is assigned to a dead group", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 4 }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    for (const shard of [0, 1, 2, 3]) await controller.move(shard, 1);
    await controller.settled();
    const watch = world.clerk().watch({ prefix: "k" });
    const seen = nextKeys(watch, 1);
    await watch.started;
    await simulation.sleep(1_000);
    // The poll of group 1 is sent by the client of shard 0, which reconnects to that shard's new owner.
    world.turnOff(2);
    await controller.move(0, 2, { force: true });
    world.turnOff(1);
    await simulation.sleep(500);
    world.turnOn(1);
    const key = ["k0", "k1", "k2", "k3"].find((one) => shardOf(one, 4) !== 0) ?? "";
    await world.clerk().put(key, "");
    assertEquals(await Promise.race([seen, simulation.sleep(10_000)]), [key]);
  });
});

for (const kind of ["key", "prefix"]) {
  slow.test(`shards: a watch of a ${kind} stays with the former owner while a new leader opens that group`, async () => {
    await inWorld({ groups: [1, 2], servers: 3, shardCount: 2 }, async (world, simulation) => {
      const controller = world.controller();
      await world.settled(numberOf(await controller.join(world.groups(1))), [1]);
      const watch = world.clerk().watch(kind === "key" ? { key: "k" } : { prefix: "k" });
      const watcher = world.clientNames.at(-1)!;
      const seen = nextKeys(watch, 1);
      await watch.started;
      world.cutOff(world.namesOf(1), world.namesOf(2));
      await controller.join(world.groups(2));
      await controller.leave([1]);
      await simulation.sleep(1_000);
      // Opening takes a round trip to the controller.
      for (const from of world.namesOf(1)) {
        for (const to of world.controllerNames) simulation.network.setLinkLatency(from, to, { minMs: 100, maxMs: 100 });
      }
      world.kill(world.leaderOf(1)!);
      simulation.network.resetConnections(watcher);
      await world.clerk().put("k", "");
      assertEquals(await seen, ["k"]);
      // Had the shard moved during a detour to its new owner, the watch would have been compacted.
      assertEquals(world.namesOf(2).map((name) => simulation.network.bytesSent(watcher, name)), [0, 0, 0]);
    });
  });
}

slow.test("shards: slow watches miss nothing after another watch of their client has followed two moves", async () => {
  await inWorld({ groups: [1, 2, 3], servers: 1, shardCount: 2 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    const [fast, slow] = [clerk.watch({ prefix: "" }), clerk.watch({ prefix: "" })];
    const quiet = clerk.watch({ key: "k3" });
    await Promise.all([fast.started, slow.started, quiet.started]);
    for (const group of [1, 2, 3]) {
      const seen = nextKeys(fast, 1);
      if (group > 1) {
        await controller.join(world.groups(group));
        await world.settled(numberOf(await controller.leave([group - 1])), [group - 1, group]);
      }
      await clerk.put(`k${group}`, "");
      await seen;
    }
    assertEquals((await nextKeys(slow, 3)).sort(), ["k1", "k2", "k3"]);
    assertEquals(await nextKeys(quiet, 1), ["k3"]);
  });
});
