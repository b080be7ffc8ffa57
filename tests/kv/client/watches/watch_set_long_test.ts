/** Many watches of one Clerk share a long poll, and keep the guarantees of a single watch. */
import { assert, assertEquals } from "@std/assert";
import type { Watch } from "../../../../kv/client/watches/watch.ts";
import { maxWaitingWatches } from "../../../../kv/limits.ts";
import { keysOf, nextValue, started, test, watcherOf } from "./watch_set_cluster.ts";

test("idle watches, and events beside them, cost the same for 20 and 600 watches", {
  thresholds: { "kvWatchSet.ownPolls": 8 },
}, async (cluster, simulation) => {
  const { network } = simulation;
  const writer = cluster.client();
  const totals = (): number[] => [
    network.bytesSent("watcher", "n1") + network.bytesSent("n1", "watcher"),
    simulation.process("n1").workUnits,
  ];
  const costOf = async (count: number): Promise<number[]> => {
    await using watcher = watcherOf(cluster);
    const watches = await started(watcher, keysOf(count));
    const events = watches.map((watch) => Array.fromAsync(watch));
    await simulation.sleep(6_000);
    const before = totals();
    for (let round = 0; round < 10; round++) await Promise.all([writer.put("k9", ""), simulation.sleep(1_000)]);
    const cost = totals().map((total, at) => total - (before[at] ?? NaN));
    await Promise.all(watches.map((watch) => watch.return()));
    assertEquals((await Promise.all(events)).flat().length, 10);
    return cost;
  };
  const [few, many] = [await costOf(20), await costOf(600)];
  // The bytes include one or two refreshes of the member list.
  assert(many.every((cost, at) => cost < 1.5 * (few[at] ?? NaN)), `bytes and work: ${many} against ${few}`);
});

test("watches leave a node that is cut off, even while others keep joining", async (cluster, simulation) => {
  const [first, ...others] = await started(watcherOf(cluster), keysOf(100)) as [Watch, ...Watch[]];
  let value: unknown;
  void nextValue(first).then((found) => value = found);
  await simulation.sleep(100);
  for (const id of ["n2", "n3"]) {
    simulation.network.block("n1", id);
    simulation.network.block(id, "n1");
  }
  await cluster.client().put("k0", "new");
  for (const watch of others) {
    void nextValue(watch);
    await simulation.sleep(50);
  }
  assertEquals(value, "new");
});

test("more watches than one node holds spread over the nodes", async (cluster, simulation) => {
  const watcher = watcherOf(cluster);
  const values = Array.from(
    { length: maxWaitingWatches + 500 },
    () => nextValue(watcher.watch({ key: "a" }, { fromIndex: 1 })),
  );
  await simulation.sleep(8_000);
  await cluster.client().put("a", "new");
  assertEquals(new Set(await Promise.all(values)), new Set(["new"]));
});

test("a busy watch that polls alone leaves a silent node early, even beside an idle one", {
  thresholds: { "kvWatchSet.ownPolls": 8 },
}, async (cluster, simulation) => {
  const writer = cluster.client();
  const [idle, busy] = await started(watcherOf(cluster), ["idle", "busy"]) as [Watch, Watch];
  void nextValue(idle);
  await Promise.all([nextValue(busy), writer.put("busy", "old")]);
  simulation.network.block("n1", "watcher");
  await writer.put("busy", "new");
  assertEquals(await Promise.race([nextValue(busy), simulation.sleep(3_500)]), "new");
});
