/** `connect()` clients have the same `call`, `read` and `follow` as nodes, and a read needs no log entry. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { CommandError } from "../../../raft/replicate/program/calls.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "./app_cluster.ts";
import { commands, type ShopCluster, state, withShop } from "./shop.ts";
import { slow } from "../../support/slow.ts";
import { currentVersion } from "../../../raft/core/version.ts";

function lastApplied(shop: ShopCluster): number {
  return Math.max(...[...shop.servers.values()].map((node) => node.status().lastApplied));
}

Deno.test("connect: call, read and follow work as on a node, and reads write nothing", async () => {
  await withShop(1, async (shop) => {
    await using web = shop.client("web");
    await using other = shop.client("other");
    assertEquals(await web.call.pay("ann"), 9);
    const error = await assertRejects(() => web.call.pay("bob"), CommandError, "not enough money");
    assertEquals(error.code, 402);
    assertEquals(await other.read(({ accounts }) => accounts), { ann: 9, bob: 0 });
    // Let the nodes' own initialization commands commit.
    await shop.simulation.sleep(1000);
    const lastIndex = lastApplied(shop);
    for (let call = 0; call < 50; call++) {
      const reads = [web, other].map((client) => client.read(({ accounts }) => accounts.ann));
      assertEquals(await Promise.all(reads), [9, 9]);
    }
    assertEquals(lastApplied(shop), lastIndex);

    const money = other.follow(({ accounts }) => accounts.bob);
    assertEquals((await money.next()).value, 0);
    const next = money.next();
    await web.call.pay("ann");
    await web.call.earn("bob");
    assertEquals((await next).value, 1);
    await money.return();
    await assertRejects(() => web.read((state) => (state as { orders: unknown }).orders = 1), Error, "use a command");
  });
});

slow.test("connect: a large state is loaded in chunks; after that, only changes are sent", async () => {
  await withShop(2, async (shop) => {
    await using web = shop.client("web");
    for (let call = 0; call < 10; call++) await web.call.order(2000);
    assertEquals(await web.read(({ orders }) => [orders.size, orders.get(19_999)?.slice(0, 11)]), [
      20_000,
      "order 19999",
    ]);
    const bytes = shop.simulation.network.counters.bytes;
    await web.call.order(1);
    assertEquals(await web.read(({ orders }) => orders.size), 20_001);
    assert(shop.simulation.network.counters.bytes - bytes < 100_000);
  });
});

slow.test("connect: works through a version switch, and follow() fails when no node answers", async () => {
  using simulation = new Simulation({ seed: 4 });
  await simulation.run(async () => {
    const shop = new AppCluster(simulation, { state, commands, upgradeAfterMs: 0 });
    await shop.startAll();
    await using web = shop.client("web");
    assertEquals(await web.call.pay("ann"), 9);
    assertEquals(await web.read(({ accounts }) => accounts.ann), 9);
    const money = web.follow(({ accounts }) => accounts.ann);
    assertEquals((await money.next()).value, 9);
    const next = money.next();
    await shop.server("n1").call.pay("ann");
    assertEquals((await next).value, 8);
    for (const id of shop.ids) {
      shop.kill(id);
      await shop.start(id, { version: currentVersion + 1 });
    }
    assertEquals(await web.call.pay("ann"), 7);
    assertEquals((await money.next()).value, 7);
    const last = money.next();
    simulation.network.partition([["web"], shop.ids]);
    assertStringIncludes((await assertRejects(() => last, Error)).message, "no node answers");
  });
});
