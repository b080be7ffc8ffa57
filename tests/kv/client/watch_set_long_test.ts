/** Many watches of one Clerk share a long poll, and keep the guarantees of a single watch. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { Clerk } from "../../../kv/client/clerk.ts";
import type { Watch } from "../../../kv/client/watch.ts";
import { maxWaitingWatches, maxWatchSetEdits } from "../../../kv/limits.ts";
import { kvProtocol } from "../../../kv/protocol.ts";
import { ServiceClient } from "../../../raft/service/client/client.ts";
import { tokensProtocol } from "../../../raft/service/client/tokens_client.ts";
import { presentedToken } from "../../../raft/service/tokens.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { setThresholds } from "../../support/thresholds.ts";

/** Runs a test with three nodes, in which even a single watch uses a set. */
function test(name: string, run: (cluster: KvCluster, simulation: Simulation) => Promise<void>, thresholds = {}): void {
  Deno.test(`watch set: ${name}`, async () => {
    using _thresholds = setThresholds({ "kvWatchSet.ownPolls": 0, ...thresholds });
    using simulation = new Simulation({ seed: 1, cost: { unitMs: 0.001, maxTurnUnits: 50_000 } });
    const cluster = new KvCluster(simulation);
    await simulation.run(async () => {
      await cluster.startAll();
      await cluster.client().put("started", "");
      await run(cluster, simulation);
    }, { timeoutMs: 120_000 });
  });
}

/** Returns a client that connects to n1 first. */
function watcherOf(cluster: KvCluster, token?: string): Clerk {
  return cluster.client("watcher", { random: { next: () => 0 }, token });
}

async function started(clerk: Clerk, keys: readonly string[]): Promise<Watch[]> {
  const watches = keys.map((key) => clerk.watch({ key }));
  await Promise.all(watches.map(({ started }) => started));
  return watches;
}

/** Returns the next event's value, or the code of the error. */
function nextValue(watch: Watch): Promise<unknown> {
  return watch.next().then(({ value }) => value?.kind === "put" && value.value, (error) => error.code);
}

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`);
const heldAt = (cluster: KvCluster): unknown => cluster.server("n1").service.status().figures.watches;

test("idle watches, and events beside them, cost the same for 20 and 600 watches", async (cluster, simulation) => {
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
}, { "kvWatchSet.ownPolls": 8 });

test(
  "a node frees closed watches at once, and those of a lost client after two periods",
  async (cluster, simulation) => {
    const watcher = watcherOf(cluster);
    const watches = await started(watcher, keysOf(2));
    watches.forEach(nextValue);
    for (const count of [2, 1, 0]) {
      await cluster.until(`${count} watches`, () => heldAt(cluster) === count, 100);
      await watches.pop()?.return();
    }
    (await started(watcher, keysOf(2))).forEach(nextValue);
    await cluster.until("2 watches", () => heldAt(cluster) === 2, 100);
    simulation.network.disconnect("watcher");
    await cluster.until("no watch", () => heldAt(cluster) === 0, 10_100);
  },
);

test("the poll that adds a watch already advances its position", async (cluster, simulation) => {
  const [watch] = await started(watcherOf(cluster), ["a"]) as [Watch];
  void nextValue(watch);
  await cluster.client().put("other", "");
  await simulation.sleep(5_100);
  assertEquals(watch.progress.index, await cluster.client().watch({ key: "a" }).started);
});

test("a lost answer causes no gap, although the next one reports progress", async (cluster, simulation) => {
  const [first, second] = await started(watcherOf(cluster), keysOf(2)) as [Watch, Watch];
  const value = nextValue(first);
  // The first poll has the position, so its retry alone would close the gap.
  await simulation.sleep(5_100);
  simulation.network.intercept(({ to, kind }) => to === "watcher" && kind === "reply" ? { kind: "drop" } : null);
  await cluster.client().put("k0", "new");
  await simulation.sleep(500);
  simulation.network.intercept(null);
  void nextValue(second);
  for (let at = 0; at < 16; at++) await cluster.client().put("other", "");
  assertEquals(await value, "new");
}, { "kvWatches.historyChanges": 32 });

test(
  "writes of other keys make a set report progress at most once per millisecond and watch",
  async (cluster, simulation) => {
    const writer = cluster.client();
    (await started(watcherOf(cluster), keysOf(250))).forEach(nextValue);
    await simulation.sleep(100);
    let requests = 0;
    simulation.network.intercept(({ from, kind }) => {
      if (from === "watcher" && kind === "request") requests++;
      return null;
    });
    for (let at = 0; at < 50; at++) await Promise.all([writer.put("other", ""), simulation.sleep(20)]);
    assertEquals(requests, 1_000 / 250);
  },
  { "kvWatches.historyChanges": 4 },
);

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

test(
  "quiet keys among busy ones survive a failover; only a slow consumer is compacted",
  async (cluster, simulation) => {
    const writer = cluster.client();
    const [slow, ...quiet] = await started(watcherOf(cluster), ["busy", "a", "c"]) as [Watch, ...Watch[]];
    const values = quiet.map(nextValue);
    await simulation.sleep(100);
    for (let at = 0; at < 100; at++) await writer.put("busy", "");
    cluster.kill("n1");
    assertEquals(await nextValue(slow), "compacted");
    for (const key of ["a", "c"]) await writer.put(key, key);
    assertEquals(await Promise.all(values), ["a", "c"]);
  },
  { "kvWatches.historyChanges": 32, "kvWatches.archiveBytes": 0 },
);

test("changes that exceed one answer arrive once and in order, also across a restart", async (cluster) => {
  const [writer, watcher] = [cluster.client(), watcherOf(cluster)];
  for (const [count, bytes] of [[1_100, 1], [12, 800_000]] as const) {
    const watches = await started(watcher, Array(count).fill(`k${count}`));
    const values = ["a".repeat(bytes), "b"];
    const seen = Promise.all(watches.map(async (watch) => [await nextValue(watch), await nextValue(watch)]));
    await cluster.simulation.sleep(100);
    for (const value of values) {
      await writer.put(`k${count}`, value);
      await cluster.stop("n1");
      await cluster.start("n1");
    }
    assert((await seen).every(([first, second]) => first === values[0] && second === values[1]));
  }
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

test(
  "a busy watch that polls alone leaves a silent node early, even beside an idle one",
  async (cluster, simulation) => {
    const writer = cluster.client();
    const [idle, busy] = await started(watcherOf(cluster), ["idle", "busy"]) as [Watch, Watch];
    void nextValue(idle);
    await Promise.all([nextValue(busy), writer.put("busy", "old")]);
    simulation.network.block("n1", "watcher");
    await writer.put("busy", "new");
    assertEquals(await Promise.race([nextValue(busy), simulation.sleep(3_500)]), "new");
  },
  { "kvWatchSet.ownPolls": 8 },
);

test("a full node refuses a set instead of handing back the watches that do not fit", async (cluster) => {
  const client = new ServiceClient([cluster.address("n1")], kvProtocol, cluster.platform());
  const fitting = Math.floor(maxWaitingWatches / maxWatchSetEdits);
  const poll = (sequence: number): Promise<unknown> => {
    const added = keysOf(maxWatchSetEdits)
      .map((key, at) => ({ id: 1 + sequence * maxWatchSetEdits + at, shard: 0, isPrefix: false, key, index: 1 }));
    return client.wait({ kind: "watchSet", set: 1, sequence, added, removed: [] }, { waitMs: 1 });
  };
  for (let sequence = 0; sequence < fitting; sequence++) await poll(sequence);
  await assertRejects(() => poll(fitting), Error, "too full for the set");
  assertEquals(heldAt(cluster), 0);
});

test("a token's prefix fails only the watch outside it, and a revocation fails all", async (cluster, simulation) => {
  const [token, appToken] = [`admin.${"a".repeat(64)}`, `app.${"b".repeat(64)}`];
  const options = { ...cluster.platform(), token, sessions: false, sendsTokenCommands: true };
  const tokens = new ServiceClient(cluster.addresses, tokensProtocol, options);
  const add = { kind: "add", read: true, write: true } as const;
  await tokens.execute({ ...add, ...presentedToken(token), admin: true, prefix: null });
  await tokens.execute({ ...add, ...presentedToken(appToken), admin: false, prefix: "k" });
  const watcher = watcherOf(cluster, appToken);
  const values = (await started(watcher, keysOf(3))).map(nextValue);
  assertEquals(await nextValue(watcher.watch({ key: "started" }, { fromIndex: 1 })), "forbidden");
  const writer = cluster.client("writer", { token });
  await writer.put("k0", "allowed");
  await simulation.sleep(500);
  await tokens.execute({ kind: "remove", name: "app" });
  await writer.put("k1", "secret");
  assertEquals(await Promise.all(values), ["allowed", "forbidden", "forbidden"]);
});
