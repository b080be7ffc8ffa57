/** How a node holds the watches that share a client's poll. */
import { assert, assertEquals, assertLessOrEqual, assertRejects } from "@std/assert";
import { progressOf, type Watch } from "../../../kv/client/watches/watch.ts";
import { maxWaitingWatches, maxWatchSetEdits } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { kvProtocol } from "../../../kv/protocol.ts";
import { WatchSets } from "../../../kv/server/watch_sets.ts";
import { ServiceClient } from "../../../raft/rsm/service/client/client.ts";
import { tokensProtocol } from "../../../raft/rsm/service/client/tokens_client.ts";
import { presentedToken } from "../../../raft/rsm/service/tokens.ts";
import { heldAt, keysOf, nextValue, started, test, watcherOf } from "../client/watches/watch_set_cluster.ts";
import { ManualClock, settle } from "../../support/manual_clock.ts";
import { slow } from "../../support/slow.ts";

slow(test)(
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
  assertEquals(progressOf(watch).index, await cluster.client().watch({ key: "a" }).started);
});

slow(test)("a lost answer causes no gap, although the next one reports progress", {
  thresholds: { "kvWatches.historyChanges": 32 },
}, async (cluster, simulation) => {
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
});

slow(test)("writes of other keys make a set report progress at most once per millisecond and watch", {
  thresholds: { "kvWatches.historyChanges": 4 },
}, async (cluster, simulation) => {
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
});

slow(test)("quiet keys among busy ones survive a failover; only a slow consumer is compacted", {
  thresholds: { "kvWatches.historyChanges": 32, "kvWatches.archiveBytes": 0 },
}, async (cluster, simulation) => {
  const writer = cluster.client();
  const [slow, ...quiet] = await started(watcherOf(cluster), ["busy", "a", "c"]) as [Watch, ...Watch[]];
  const values = quiet.map(nextValue);
  await simulation.sleep(100);
  for (let at = 0; at < 100; at++) await writer.put("busy", "");
  cluster.kill("n1");
  assertEquals(await nextValue(slow), "compacted");
  for (const key of ["a", "c"]) await writer.put(key, key);
  assertEquals(await Promise.all(values), ["a", "c"]);
});

slow(test)("changes that exceed one answer arrive once and in order, also across a restart", async (cluster) => {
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

slow(test)("a full node refuses a set instead of handing back the watches that do not fit", async (cluster) => {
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

const token = `admin.${"a".repeat(64)}`;
const appToken = `app.${"b".repeat(64)}`;

/** Adds the admin's token, and `appToken` for the prefix "k". Returns a function that revokes the latter. */
async function addTokens(cluster: Parameters<typeof watcherOf>[0]): Promise<() => Promise<unknown>> {
  const options = { ...cluster.platform(), token, sessions: false, sendsTokenCommands: true };
  const tokens = new ServiceClient(cluster.addresses, tokensProtocol, options);
  const add = { kind: "add", read: true, write: true } as const;
  await tokens.execute({ ...add, ...presentedToken(token), admin: true, prefix: null });
  await tokens.execute({ ...add, ...presentedToken(appToken), admin: false, prefix: "k" });
  return () => tokens.execute({ kind: "remove", name: "app" });
}

slow(test)("one set holds watches under both prefixes of a token", async (cluster, simulation) => {
  await addTokens(cluster);
  const keys = keysOf(10).flatMap((key) => [key, `election/${key}`]);
  const values = (await started(watcherOf(cluster, appToken), keys)).map(nextValue);
  let requests = 0;
  simulation.network.intercept(({ from, kind }) => {
    if (from === "watcher" && kind === "request") requests++;
    return null;
  });
  await simulation.sleep(1_000);
  assertEquals(requests, 1);
  const writer = cluster.client("writer", { token });
  for (const key of keys) await writer.put(key, key);
  assertEquals(await Promise.all(values), keys);
});

test("a token's prefix also applies to watches that began before the cluster had tokens", async (cluster) => {
  const keys = ["k0", "secret", "k1"];
  const values = (await started(watcherOf(cluster, appToken), keys)).map(nextValue);
  await cluster.until("3 watches", () => heldAt(cluster) === 3, 100);
  await addTokens(cluster);
  const writer = cluster.client("writer", { token });
  for (const key of keys) await writer.put(key, key);
  assertEquals(await Promise.all(values), ["k0", "forbidden", "k1"]);
});

test("a token's prefix fails only the watch outside it, and a revocation fails all", async (cluster, simulation) => {
  const revoke = await addTokens(cluster);
  const watcher = watcherOf(cluster, appToken);
  const values = (await started(watcher, keysOf(3))).map(nextValue);
  assertEquals(await nextValue(watcher.watch({ key: "started" }, { fromIndex: 1 })), "forbidden");
  const writer = cluster.client("writer", { token });
  await writer.put("k0", "allowed");
  await simulation.sleep(500);
  await revoke();
  await writer.put("k1", "secret");
  assertEquals(await Promise.all(values), ["allowed", "forbidden", "forbidden"]);
});

slow(test)("a revocation fails a large set without a request for each watch", async (cluster, simulation) => {
  const revoke = await addTokens(cluster);
  const values = (await started(watcherOf(cluster, appToken), keysOf(300))).map(nextValue);
  await cluster.until("300 watches", () => heldAt(cluster) === 300, 100);
  await revoke();
  let requests = 0;
  simulation.network.intercept(({ from, kind }) => {
    if (from === "watcher" && kind === "request") requests++;
    return null;
  });
  assertEquals(await Promise.all(values), Array(300).fill("forbidden"));
  assertLessOrEqual(requests, 5);
  assertEquals(heldAt(cluster), 0);
});

for (const [bytes, atOnce] of [[100, 10], [2 ** 20, 4]] as const) {
  Deno.test(`watch set: one turn sends ${bytes} bytes to ${atOnce} of 10 sets, oldest first`, async () => {
    const clock = new ManualClock();
    const { history, watches } = new KvMachine({ clock });
    const sets = new WatchSets({ clock, registryOf: () => watches, remainingChanges: () => null });
    const added = [{ id: 1, shard: 0, isPrefix: false, key: "a", index: 1 }];
    const query = { kind: "watchSet", set: 1, sequence: 0, added, removed: [] } as const;
    const answered: string[] = [];
    for (const name of keysOf(10)) {
      const poll = { query, waitMs: 5_000, respond: () => void answered.push(name), hold: () => {} };
      // Changes are sent without waiting for the read.
      sets.handle(
        poll,
        { isOpen: true },
        { authorize: () => null, read: () => {}, refusal: () => ({ kind: "unavailable", message: "unused" }) },
      );
    }
    history.begin(1);
    history.changed("a", { value: "v".repeat(bytes), version: 1, bytes, hash: 0 });
    history.end();
    await settle();
    assertEquals(answered, keysOf(atOnce));
    await clock.advance(0);
    assertEquals(answered, keysOf(10));
  });
}
