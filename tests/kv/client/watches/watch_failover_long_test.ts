/**
 * A watch that is not lagging survives the loss of its node, even if clients write far more changes than a node's watch
 * history (its buffer of recent changes) can hold.
 */
import { assertEquals } from "@std/assert";
import type { KeyCalls } from "../../../../kv/client/key_calls.ts";
import type { Watch } from "../../../../kv/client/watches/watch.ts";
import { RollingReplacement } from "../../../support/rolling_replacement.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { inWorld } from "../../shards/in_world.ts";

const smallHistory = { "kvWatches.historyChanges": 32, "kvWatches.archiveBytes": 256 * 1024 };

/** Writes enough keys to overflow both the watch history and its archive, which keeps older changes. */
async function flood(clerk: KeyCalls, prefix: string): Promise<void> {
  for (let round = 0; round < 40; round++) {
    await Promise.all(Array.from({ length: 8 }, (_, at) => clerk.put(`${prefix}${round}${at}`, "x")));
  }
}

/** Returns the next event's value, or the name of the error. */
function nextValue(watch: Watch): Promise<unknown> {
  return watch.next().then(({ value }) => value?.kind === "put" && value.value, (error) => error.name);
}

const test = simulatedTests({
  thresholds: smallHistory,
  limitMs: 300_000,
  prepare: (cluster) => cluster.client().put("started", ""),
});

/** Client options that make a client connect to n1 first. */
const firstServer = { random: { next: () => 0 } };

test("watch failover: a change made while the node is silent arrives, however many other changes follow", async (cluster) => {
  const [writer, watcher] = [cluster.client(), cluster.client("watcher", firstServer)];
  const watches = [watcher.watch({ key: "config/a" }), watcher.watch({ prefix: "config/" })];
  await Promise.all(watches.map(({ started }) => started));
  const values = watches.map(nextValue);
  await cluster.simulation.sleep(100);
  cluster.kill("n1", "power");
  await flood(writer, "beats/");
  await writer.put("config/a", "new");
  await flood(writer, "users/");
  assertEquals(await Promise.all(values), ["new", "new"]);
});

test("watch failover: a quiet key among busy keys resumes from the position that its node last reported", async (cluster) => {
  const writer = cluster.client();
  const watch = cluster.client("watcher", firstServer).watch({ key: "users/2x" });
  await watch.started;
  const value = nextValue(watch);
  await flood(writer, "users/");
  cluster.kill("n1");
  await writer.put("users/2x", "new");
  assertEquals(await value, "new");
});

test(
  "watch failover: if the client's only configured node has restarted without the history, another member serves the watch",
  { maxRaftState: 2_000 },
  async (cluster) => {
    const writer = cluster.client();
    const watch = cluster.client("watcher", {}, [cluster.address("n1")]).watch({ key: "a" });
    await watch.started;
    await writer.put("a", "new");
    await flood(writer, "users/");
    await cluster.stop("n1");
    await cluster.start("n1");
    assertEquals(await nextValue(watch), "new");
  },
);

test("watch failover: a single node that is killed after a snapshot resumes its waiting watches", {
  size: 1,
  maxRaftState: 2_000,
}, async (cluster) => {
  const writer = cluster.client();
  const watch = cluster.client("watcher").watch({ key: "a" });
  await watch.started;
  const value = nextValue(watch);
  await cluster.simulation.sleep(100);
  for (let at = 0; at < 4; at++) await writer.put("other", "x".repeat(1_500));
  await cluster.simulation.sleep(1_000);
  cluster.kill("n1");
  await cluster.start("n1");
  await writer.put("a", "new");
  assertEquals(await value, "new");
});

Deno.test("watch failover: a sharded watch survives the loss of each server of its group", async () => {
  using _thresholds = setThresholds(smallHistory);
  await inWorld({ groups: [1], shardCount: 1, maxRaftState: 2_000 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const writer = world.clerk();
    const watch = world.clerk().watch({ prefix: "config/" });
    await watch.started;
    for (const name of world.namesOf(1)) {
      const value = nextValue(watch);
      await simulation.sleep(100);
      world.kill(name, { kind: "power" });
      await writer.put("config/a", name);
      await flood(writer, "users/");
      // The server restarts, and no longer has its watch history.
      world.start(name);
      assertEquals(await value, name);
      await simulation.sleep(6_000);
    }
  });
});

test("a Clerk that only watched, or only wrote, while all nodes were replaced can make every kind of call", async (cluster) => {
  const [watcher, writer] = [cluster.client("watcher"), cluster.client("writer")];
  const watch = watcher.watch({ key: "a" });
  await watch.started;
  const replacement = new RollingReplacement(cluster);
  for (const id of cluster.ids) {
    const value = nextValue(watch);
    await replacement.replace(id);
    await cluster.simulation.sleep(6_000);
    await writer.put("a", id, { timeoutMs: 60_000 });
    assertEquals(await value, id);
  }
  assertEquals(await watcher.get("a"), "n3");
  assertEquals((await writer.follow("a").next()).value?.value, "n3");
  assertEquals((await Array.fromAsync(writer.snapshot({ prefix: "a" }))).map(({ value }) => value), ["n3"]);
});
