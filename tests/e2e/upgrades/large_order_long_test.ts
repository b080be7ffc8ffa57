/**
 * Three instances of a shop (`order_instance.ts`) place orders of 1,200 lines, while their leader is killed and a deploy
 * adds an index. Each order must commit with its stock and its job, exactly once.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Machines } from "../../support/machines.ts";
import type { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";
import { ids, Instances } from "./instances.ts";
import { itemsOf, linesPerOrder, shopOf } from "./order_instance.ts";

const initialStock = 1_000;
const timeoutMs = 180_000;

const countOf = ({ output }: Subprocess, word: string): number => output.split(`${word} `).length - 1;

/** Starts an order, and returns a function that says whether it was placed. */
function order(instance: Subprocess): () => boolean {
  const placed = countOf(instance, "placed");
  instance.signal("SIGUSR2");
  return () => countOf(instance, "placed") > placed;
}

/** Kills the leader while all instances order, until that has hit the commit of a survivor. Restarts it each time. */
async function killDuringCommit(machines: Machines, app: Instances, release: "old" | "new"): Promise<void> {
  for (let round = 0, hasHit = false; !hasHit; round++) {
    assert(round < 10, "no kill has hit a commit");
    let leader = "";
    await until("a leader", async () => {
      for (const id of ids) if ((await machines.status(id))?.role === "leader") leader = id;
      return leader !== "";
    }, { timeoutMs });
    const victim = app.running.get(leader)!;
    const survivors = [...app.running.values()].filter((one) => one !== victim).map((instance) => ({
      instance,
      commits: countOf(instance, "committing"),
      isPlaced: order(instance),
    }));
    order(victim);
    const committing = () => survivors.filter(({ instance, commits }) => countOf(instance, "committing") > commits);
    await victim.until("a commit", () => committing().length > 0, timeoutMs);
    const pending = committing();
    assertEquals(await victim.stop("SIGKILL"), 128 + 9, victim.printed);
    hasHit = pending.some(({ isPlaced }) => !isPlaced());
    const restarted = app.start(leader, release);
    for (const { instance, isPlaced } of survivors) await instance.until("its order", isPlaced, timeoutMs);
    await restarted.prints("ready\n");
  }
}

Deno.test("an order of 1,200 lines commits once with its stock and its job, through killed leaders and a deploy", async () => {
  await using machines = new Machines(...ids);
  await using app = new Instances(machines, "order_instance.ts");
  await using clerk = machines.client(...ids);
  for (const instance of ids.map((id) => app.start(id, "old"))) await instance.prints("ready\n");
  const { items, orders, lines, shipments, jobs } = shopOf(clerk, "new");
  await items.insertMany(ids.flatMap(itemsOf).map((id) => ({ id, stock: initialStock })));
  await killDuringCommit(machines, app, "old");

  // The first new instance builds the index, while old ones order.
  for (const id of ids) {
    const others = ids.filter((other) => other !== id).map((other) => app.running.get(other)!);
    const orderOnce = (one: Subprocess): Promise<void> => one.until("its order", order(one), timeoutMs);
    await Promise.all([app.stop(id), orderOnce(others[0]!)]);
    const restarted = app.start(id, "new");
    await until("the node's start", async () => await machines.status(id) !== null, { timeoutMs });
    await Promise.all([restarted.prints("ready\n"), orderOnce(others[1]!)]);
  }
  await killDuringCommit(machines, app, "new");
  await until("all jobs", async () => Object.values(await jobs.counts()).every((count) => !count), { timeoutMs });

  // A query would build a missing index, which would hide a fault.
  const { indexes } = await clerk.getJson("shop/lines@meta/catalog");
  assertEquals(indexes.map(({ kept }: { kept: boolean }) => kept), [true, true]);
  const names = (await Array.fromAsync(orders.scan())).map(({ name }) => name).sort();
  assertEquals(names, [...new Set(app.reported("committing"))].filter((name) => names.includes(name)).sort());
  assertEquals(app.reported("placed").filter((name) => !names.includes(name)), []);
  const shipped = (await Array.fromAsync(shipments.scan())).map(({ order, lines }) => `${order} ${lines}`).sort();
  assertEquals(shipped, names.map((name) => `${name} ${linesPerOrder}`));

  const all = await Array.fromAsync(lines.scan());
  assertEquals(all.length, names.length * linesPerOrder);
  for (const [name, expected] of Map.groupBy(all, ({ order }) => order)) {
    assertEquals(await Array.fromAsync(lines.scan({ index: "byOrder", equals: [name] })), expected);
  }
  const byItem = Map.groupBy(all, ({ item }) => item);
  const stocks = await Array.fromAsync(items.scan());
  assertEquals(
    await Array.fromAsync(lines.scan({ index: "byItem" })),
    stocks.flatMap(({ id }) => byItem.get(id) ?? []),
  );
  assertEquals(await lines.count({ index: "byItem" }), all.length);
  const soldOf = (id: string): number => (byItem.get(id) ?? []).reduce((sum, { quantity }) => sum + quantity, 0);
  assertEquals(stocks, ids.flatMap(itemsOf).sort().map((id) => ({ id, stock: initialStock - soldOf(id) })));
  const byStock = stocks.toSorted((one, other) => one.stock - other.stock);
  assertEquals(await Array.fromAsync(items.scan({ index: "byStock" })), byStock);
  for (const id of ids) await app.stop(id);
});
