/** Queries that take several slices, beside the store's other features. `tests/kv/state/query/` checks their results. */
import { assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { WaitingScans } from "../../../kv/machine/scans.ts";
import type { KeyCalls } from "../../../mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { addToken } from "../../simulation/operations/administration.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { inQueueWorld } from "../client/queue/world.ts";
import { afterEach, errorOf, outcomeOf } from "../collections/shop.ts";

const thresholds = { "kvScan.sliceWork": 8 };
const test = simulatedTests({
  topic: "long queries",
  thresholds,
  size: 1,
  cost: { unitMs: 0.1, maxTurnUnits: Infinity },
});

const even = { where: { isEven: true } };
const itemsOf = (clerk: KeyCalls) => collection(clerk, "{q}/items");

async function filled(clerk: KeyCalls, length = 100) {
  await itemsOf(clerk).insertMany(Array.from({ length }, (_, n) => ({ id: `${n}`, isEven: n % 2 === 0 })));
  return itemsOf(clerk);
}

/** Resolves when the next query's first slice has been answered, after which it goes on as a long poll. */
function unfinished(clerk: KeyCalls): Promise<void> {
  return new Promise((resolve) => afterEach(clerk, "ask", (_, answer) => answer.kind === "unfinished" && resolve()));
}

/** Counts the long polls for scans that nodes accept. */
function countScans(): Disposable & { calls: number } {
  const { wait } = WaitingScans.prototype;
  const scans = { calls: 0, [Symbol.dispose]: () => void Object.assign(WaitingScans.prototype, { wait }) };
  WaitingScans.prototype.wait = function (...args) {
    scans.calls++;
    return wait.apply(this, args);
  };
  return scans;
}

for (const isSharded of [false, true]) {
  const title = `long queries: ${
    isSharded ? "with shards, " : ""
  }one holds up no read, and precedes a later deletePrefix`;
  (isSharded ? slow : Deno).test(title, async () => {
    using _ = setThresholds(thresholds);
    await inQueueWorld(async ({ clerk }) => {
      const items = await filled(clerk);
      const ended: unknown[] = [];
      await Promise.all([
        items.count(even).then((count) => ended.push(count)),
        items.get("0").then(() => ended.push("get")),
        clerk.deletePrefix("{q}/items/").then(() => ended.push("deletePrefix")),
      ]);
      assertEquals(ended, ["get", 50, "deletePrefix"]);
    }, isSharded);
  });
}

slow.test("long queries: one starts over in the group to which its shard moves", async () => {
  using _ = setThresholds({ "kvScan.sliceWork": 1 });
  await inQueueWorld(
    async ({ clerk, store }) => {
      const items = await filled(clerk, 1_000);
      const isPolling = unfinished(clerk);
      using scans = countScans();
      const counting = items.count({ ...even, timeoutMs: 30_000 });
      await isPolling;
      await store.move();
      assertEquals([await counting, scans.calls], [500, 2]);
    },
    true,
    { cost: { unitMs: 1, maxTurnUnits: Infinity } },
  );
});

test("a timeout and an abort end the call with their own codes", async (cluster, { clock }) => {
  await using clerk = cluster.client();
  const items = await filled(clerk, 300);
  const startMs = clock.monotonicMs();
  const error = await errorOf(items.count({ ...even, timeoutMs: 40 }));
  assertStringIncludes(error.message, "narrow it with an index");
  assertEquals([error.code, Math.floor(clock.monotonicMs() - startMs)], ["timeout", 40]);
  const controller = new AbortController();
  const counting = outcomeOf(items.count({ ...even, signal: controller.signal }));
  await sleep(clock, 30);
  controller.abort();
  assertEquals(await counting, "aborted");
  assertEquals(await items.count({ ...even, timeoutMs: Infinity }), 150);
});

for (const isSharded of [false, true]) {
  const title = `long queries: ${isSharded ? "with shards, " : ""}aborted ones do not delay the others`;
  (isSharded ? slow : Deno).test(title, async () => {
    using _ = setThresholds({ ...thresholds, "kvScanQueue.running": 2 });
    await inQueueWorld(
      async ({ clerk }) => {
        const { clock } = clerk;
        const items = await filled(clerk, 300);
        const durationOf = async (counting: Promise<number>): Promise<number> => {
          const startMs = clock.monotonicMs();
          assertEquals(await counting, 150);
          return clock.monotonicMs() - startMs;
        };
        const aloneMs = await durationOf(items.count(even));
        const controller = new AbortController();
        const aborted = Array.from({ length: 4 }, () => outcomeOf(items.count({ ...even, signal: controller.signal })));
        const last = durationOf(items.count(even));
        using scans = countScans();
        while (scans.calls < 5) await sleep(clock, 1);
        controller.abort();
        assertEquals(new Set(await Promise.all(aborted)), new Set(["aborted"]));
        assertLess(await last, 2 * aloneMs);
      },
      isSharded,
      { cost: { unitMs: 1, maxTurnUnits: Infinity } },
    );
  });
}

test("a graceful close waits for it", async (cluster) => {
  const clerk = cluster.client();
  const counting = (await filled(clerk, 300)).count(even);
  await clerk.close({ graceMs: 5_000 });
  assertEquals(await counting, 150);
});

test("a token must cover the collection", async (cluster, { clock }) => {
  const { network, random } = cluster.platform("operator");
  const connection = { network, clock, random, token: undefined, timeoutMs: 5_000 };
  await using owner = cluster.client();
  await filled(owner);
  const rights = { read: true, write: false, admin: false };
  const token = await addToken(cluster.addresses, connection, { ...rights, name: "admin", prefix: null, admin: true });
  const countWith = async (name: string, prefix: string): Promise<unknown> => {
    const own = await addToken(cluster.addresses, { ...connection, token }, { ...rights, name, prefix });
    await using clerk = cluster.client(name, { token: own });
    return await itemsOf(clerk).count(even).catch(({ code }) => code);
  };
  assertEquals([await countWith("inside", "{q}/items/"), await countWith("outside", "{q}/items/1")], [50, "forbidden"]);
});

slow(test)("it goes on at another node after a crash", { size: 3 }, async (cluster, { clock }) => {
  await using clerk = cluster.client();
  const items = await filled(clerk, 300);
  const isPolling = unfinished(clerk);
  const counting = items.count(even);
  await isPolling;
  await sleep(clock, 30);
  cluster.kill(cluster.leader()!);
  assertEquals(await counting, 150);
});

slow(test)(
  "without a leader, a stale one is answered, and goes by the clock",
  { size: 3 },
  async (cluster, { clock }) => {
    await using clerk = cluster.client();
    const items = await filled(clerk);
    await items.put({ id: "brief", isEven: true }, { ttlMs: 2_000 });
    await cluster.until("the record to be replicated", () => cluster.server(cluster.ids[0]).status().keys > 101);
    for (const id of cluster.ids.slice(1)) cluster.kill(id);
    assertEquals(await items.count({ ...even, consistency: "stale" }), 51);
    await sleep(clock, 2_000);
    assertEquals(await items.count({ ...even, consistency: "stale" }), 50);
    assertEquals(await outcomeOf(items.count(even)), "timeout");
  },
);

for (const sliceWork of [2, 16_000]) {
  const overrides = { thresholds: { "kvScan.sliceWork": sliceWork } };
  test(`in slices of ${sliceWork}, no record outlives its TTL`, overrides, async (cluster, { clock }) => {
    await using clerk = cluster.client();
    const items = await filled(clerk, 10);
    for (const read of [() => items.count(even), async () => (await items.list(even)).records.length]) {
      await items.put({ id: "brief", isEven: true }, { ttlMs: 100 });
      await sleep(clock, 100);
      assertEquals(await read(), 5);
    }
  });
}
