/** Collections on a store that cannot keep indexes. */
import { assertEquals, assertMatch } from "@std/assert";
import { transact } from "../../../kv/collections/mod.ts";
import { Clerk } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { importOldestPeer } from "../../support/oldest_peer.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { assertBetween, numbers } from "../client/queue/world.ts";
import { inWorld } from "../shards/in_world.ts";
import { errorOf, name, outcomeOf, red, usersOf } from "./shop.ts";

Deno.test("collections: shards without hash tags refuse each write and query", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 2 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const users = usersOf(clerk);
    const calls = [users.sync(), users.list(), users.delete("a"), ...numbers(8).map(() => users.insert({}))];
    assertEquals(new Set(await Promise.all(calls.map(outcomeOf))), new Set(["crossShard"]));
    assertMatch((await errorOf(users.count())).message, /created without hash tags/);
  }));

slow.test("collections: below cluster version 11, each call fails at once with the upgrade step", async () => {
  const release = await importOldestPeer();
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 3, upgradeAfterMs: 60_000 });
  await simulation.run(async () => {
    await cluster.startAll({ release });
    await using clerk = new Clerk(cluster.addresses, cluster.platform("app"));
    const users = usersOf(clerk);
    const calls = [
      () => users.sync(),
      () => users.insert({ email: "b" }),
      () => users.put({ id: "b", email: "b" }),
      () => users.insertMany([{}, {}]),
      () => users.update("a", (old) => ({ ...old, n: 1 })),
      () => users.delete("a"),
      () => users.list(red),
      () => users.migrate("m", (old) => ({ ...old, n: 1 })),
      () => users.drop(),
      () => transact(clerk, (tx) => users.delete("a", { tx })),
      () => transact(clerk, (tx) => users.insertMany(numbers(200).map(() => ({})), { tx })),
    ];
    const filtered = await errorOf(users.list({ where: { n: 1 } }));
    assertMatch(`${filtered.code} ${filtered.message}`, /^unsupported .*need nodes of 0\.17\.0 or later$/);
    // First all nodes are old, then some, and then none, while the delay of the upgrade lasts.
    for (const upgraded of [[], ["n1", "n2"], ["n3"]]) {
      for (const id of upgraded) await cluster.stop(id).then(() => cluster.start(id));
      await clerk.putJson(`${name}/a`, { email: "a" });
      await simulation.sleep(2_000);
      for (const call of calls) {
        const startMs = simulation.nowMs;
        const { code, message } = await errorOf(call());
        assertEquals(code, "unsupported", message);
        assertMatch(message, /need cluster version 11.*stop all instances together/);
        assertBetween(simulation.nowMs - startMs, 0, 1_000);
      }
      assertEquals([await users.get("a"), await clerk.count()], [{ id: "a", email: "a" }, 1]);
    }
    await simulation.sleep(70_000);
    await users.insert({ email: "b" });
  }, { timeoutMs: 300_000 });
});
