/** `connect()` with large states, many clients, and a cluster that is replaced. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { CallError } from "../../../raft/rsm/service/client/contracts/call_error.ts";
import type { Replicated } from "../../../raft/replicate/replicate.ts";
import { AppCluster } from "./app_cluster.ts";
import { simulatedTests } from "../../support/simulate.ts";

const state = () => ({ count: 0, pages: [] as string[] });
type Site = ReturnType<typeof state>;
const commands = {
  add: (site: Site, bytes: number): number => site.pages.push("x".repeat(bytes)),
  count: (site: Site): number => ++site.count,
};
type App = Replicated<Site, typeof commands>;
type Cluster = AppCluster<Site, typeof commands>;

const test = simulatedTests({
  topic: "connect",
  start: (simulation): Cluster => new AppCluster(simulation, { size: 1, state, commands }),
  around: async (cluster, body: (cluster: Cluster, node: App) => Promise<unknown>) =>
    body(cluster, await cluster.start("n1")),
});

test(
  "a plain state of 30 MB loads, because each read resumes the transfer where the previous read timed out",
  async (cluster, node) => {
    for (let page = 0; page < 30; page++) await node.call.add(1_000_000);
    const web = cluster.client("web", { timeoutMs: 1000 });
    cluster.simulation.network.setLinkBandwidth("n1", "web", 10_000_000);
    const found: unknown[] = [];
    while (found.length < 10 && found.at(-1) !== 30) {
      found.push(await web.read(({ pages }) => pages.length).catch((error) => error.reason));
    }
    assertEquals([found[0], found.at(-1)], ["timeout", 30]);
  },
);

test("50 clients that start while the state changes each load the state only once", async (cluster, node) => {
  for (let page = 0; page < 2; page++) await node.call.add(600_000);
  const before = cluster.simulation.network.counters.bytes;
  const reads: Promise<number>[] = [];
  for (let client = 0; client < 50; client++) {
    cluster.simulation.network.setLinkLatency("n1", `web${client}`, { minMs: 40, maxMs: 40 });
    reads.push(cluster.client(`web${client}`, { timeoutMs: 10_000 }).read(({ pages }) => pages.length));
    await node.call.count();
  }
  assertEquals(new Set(await Promise.all(reads)), new Set([2]));
  assert(cluster.simulation.network.counters.bytes - before < 51 * 1_200_000);
});

test("follow() times out if the cluster is unreachable, but not if the cluster is idle", async (cluster, node) => {
  // Bootstrapping takes about as long as the client's timeout.
  await node.call.count();
  const counts = cluster.client("web", { timeoutMs: 1000 }).follow(({ count }) => count);
  await counts.next();
  const failedMs = assertRejects(() => counts.next(), CallError, "no node answers").then(() =>
    cluster.simulation.nowMs
  );
  await cluster.simulation.sleep(30_000);
  const cutMs = cluster.simulation.nowMs;
  cluster.simulation.network.disconnect("web");
  const afterMs = await failedMs - cutMs;
  assert(afterMs > 500 && afterMs <= 1250, `${afterMs} ms`);
});

test("calls, read() and follow() fail after the cluster is replaced", async (cluster, node) => {
  for (let call = 0; call < 5; call++) await node.call.count();
  const [reader, follower] = [
    cluster.client("reader", { timeoutMs: 10_000 }),
    cluster.client("follower", { timeoutMs: 10_000 }),
  ];
  const counts = follower.follow(({ count }) => count);
  assertEquals([await reader.call.count(), await reader.read(({ count }) => count)], [6, 6]);
  while ((await counts.next()).value !== 6);
  cluster.kill("n1");
  await (await cluster.start("n1", { dataDir: "other" })).call.count();
  for (const call of [() => reader.read(({ count }) => count), () => reader.call.count(), () => counts.next()]) {
    await assertRejects(call, Error, "restart the client");
  }
});
