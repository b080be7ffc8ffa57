/** Long queries share a node's time and memory, with and without shards. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { maxScanMs, maxWaitingScans } from "../../../kv/limits.ts";
import { formatPlan } from "../../../kv/operations/plans.ts";
import { everything } from "../../../kv/state/query/plan.ts";
import type { KeyCalls } from "../../../mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { simulatedTests } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { outcomeOf } from "../collections/shop.ts";
import { numberOf } from "../shards/in_world.ts";
import { Driver, listOf, put } from "../state/collections/driver.ts";

/** With this heap, the quota is 14.4 MiB, and readers may fill the store up to 18 MiB. */
const heapLimitBytes = 120 * 2 ** 20;

async function start(simulation: Simulation, { isSharded }: { isSharded: boolean }): Promise<KeyCalls> {
  if (!isSharded) {
    const cluster = new KvCluster(simulation, { size: 1, heapLimitBytes });
    await cluster.startAll();
    return cluster.client();
  }
  const options = { groups: [1], servers: 1, hashTags: true, maxRaftState: null, heapLimitOf: () => heapLimitBytes };
  const world = new ShardedWorld(simulation, options);
  world.startAll();
  await world.settled(numberOf(await world.controller().join(world.groups(1))), [1]);
  return world.clerk();
}

const test = slow(simulatedTests({ start, limitMs: 900_000, thresholds: { "kvScan.sliceWork": 8 } }));

async function filled(clerk: KeyCalls, name: string, length: number) {
  const rows = collection(clerk, name);
  await rows.insertMany(listOf(length, (at) => ({ id: `${at}`, state: "old" })));
  return rows;
}

const old = { where: { state: "old" }, timeoutMs: Infinity };
const text = "x".repeat(2 ** 17);
/** This many records with that text nearly fill the store. */
const fullCount = 100;

for (const isSharded of [false, true]) {
  const topic = `long queries${isSharded ? " with shards" : ""}`;
  const costing = (unitMs: number) => ({ isSharded, cost: { unitMs, maxTurnUnits: Infinity } });

  for (const [name, restarts] of [["{a}/orders", true], ["{a}/files", false]] as const) {
    const title = restarts ? "starts again if its old records do not fit" : "outlasts the writes of another collection";
    test(`${topic}: in a full store, one ${title}`, costing(0.25), async (clerk, { clock }) => {
      const orders = await filled(clerk, "{a}/orders", 2_000);
      const rewrite = async (): Promise<void> => {
        for (let at = 0; at < fullCount; at++) await collection(clerk, name).put({ id: `long${at}`, text });
      };
      await rewrite();
      let hasEnded = false;
      const counting = orders.count(old).finally(() => hasEnded = true);
      await sleep(clock, 100);
      await orders.put({ id: "0", state: "new" });
      await rewrite();
      assert(!hasEnded);
      assertEquals(await counting, restarts ? 1_999 : 2_000);
    });
  }

  test(`${topic}: a collection does not wait for those of others`, costing(1), async (clerk, { clock }) => {
    const names = listOf(8, (at) => `{big}/${at}`);
    const big = await Promise.all(names.map((name) => filled(clerk, name, 100)));
    const small = await filled(clerk, "{small}/issues", 10);
    let ended = 0;
    const counting = listOf(32, (at) => big[at % big.length]!.count(old).then(() => ended++));
    await sleep(clock, 500);
    assertEquals(await small.count(old), 10);
    assertEquals(ended, 0);
    await Promise.all(counting);
  });

  test(`${topic}: time in the queue ends no live query`, costing(10), async (clerk, { clock }) => {
    const rows = await filled(clerk, "{a}/orders", 100);
    const startMs = clock.monotonicMs();
    await Promise.all(listOf(30, async (at) => {
      const results = rows.live({ where: { state: `state ${at}` } });
      assertEquals((await results.next()).value?.records, []);
      await results.return();
    }));
    assertLess(2 * maxScanMs, clock.monotonicMs() - startMs);
  });

  test(`${topic}: a live query that needs more than the maximum time ends`, costing(20), async (clerk) => {
    const rows = collection(clerk, "{a}/orders");
    for (let at = 0; at < 2_500; at += 10) await rows.insertMany(listOf(10, (n) => ({ id: `${at + n}` })));
    const outcomes = ["a", "b"].map((state) => outcomeOf(rows.live({ where: { state } }).next()));
    assertEquals(await Promise.all(outcomes), ["timeout", "timeout"]);
  });
}

Deno.test("long queries: one collection cannot take all places of a node", () => {
  using _ = setThresholds({ "kvScan.sliceWork": 1 });
  const driver = new Driver(currentVersion, { clock: new ManualClock() });
  driver.run(...listOf(20, (at) => put(`${at % 2 === 0 ? "big" : "small"}/${at}`, {})));
  const plan = formatPlan({ ...everything, where: [{ path: "a", operator: "in", values: [1] }] });
  const waiter = { waitMs: maxScanMs, answer: () => {}, isWanted: () => true };
  const admits = (key: string): boolean =>
    driver.machine.waiting.wait({ kind: "find", key, plan, atLogTime: false, stage: "long", id: 0 }, waiter);
  assertEquals(listOf(2 * maxWaitingScans, () => admits("big/")).filter(Boolean).length, maxWaitingScans);
  assert(admits("small/"));
  driver.machine.waiting.close();
});
