/**
 * Production servers with the default timing, on links with high latency or low bandwidth.
 */
import { assert, assertEquals } from "@std/assert";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { simulate, simulatedTests } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

/** Runs `body` on three servers with `network` between them. The client has a fast link to each of them. */
const defaults = {
  start: (simulation: Simulation) => new KvCluster(simulation, { maxRaftState: 100_000 }),
  async around(cluster: KvCluster, body, simulation: Simulation) {
    for (const id of cluster.ids) {
      for (const [from, to] of [[id, "client"], ["client", id]] as const) {
        simulation.network.setLinkLatency(from, to, { minMs: 0.1, maxMs: 0.6 });
        simulation.network.setLinkBandwidth(from, to, Infinity);
      }
    }
    const clerk = cluster.client("client", { timeoutMs: 120_000 });
    await cluster.startAll();
    await clerk.put("ready", "yes");
    await body(cluster, clerk);
  },
};
const test = simulatedTests(defaults);

test("every node serves linearizable reads, even if confirming one takes longer than its retry", {
  network: { latency: { minMs: 200, maxMs: 204 } },
}, async (cluster) => {
  for (const id of cluster.ids) {
    const clerk = cluster.client("client", { timeoutMs: 20_000 }, [cluster.address(id)]);
    assertEquals(await clerk.get("ready"), "yes");
    const answer = await cluster.server(id)?.service.read({ kind: "get", key: "ready" }, { timeoutMs: 5_000 });
    assertEquals(answer && "value" in answer && answer.value, "yes");
  }
});

Deno.test("distant nodes elect a leader, keep it, and replace it when it fails", async () => {
  for (const latencyMs of [1, 10, 50, 100, 140, 200, 300]) {
    await simulate({
      ...defaults,
      seed: latencyMs,
      network: { latency: { minMs: latencyMs, maxMs: 1.02 * latencyMs } },
    }, async (cluster, clerk) => {
      const { simulation } = cluster;
      const foundMs = simulation.nowMs;
      await simulation.sleep(5_000);
      const [leader, term] = [cluster.leader() ?? "", cluster.term];
      await simulation.sleep(20_000);
      assertEquals(
        [cluster.leader(), cluster.term],
        [leader, term],
        `${latencyMs} ms: an idle cluster keeps its leader`,
      );
      cluster.kill(leader, "power");
      const killedMs = simulation.nowMs;
      await clerk.put("k", "v");
      const tookMs = simulation.nowMs - killedMs;
      assert(
        foundMs < 25_000 && tookMs < 20_000,
        `${latencyMs} ms: startup took ${foundMs} ms, failover took ${tookMs} ms`,
      );
    });
  }
});

Deno.test("values of 1 MB cross a slow link without a leader change", async () => {
  const links = [[125_000, 0.3], [250_000, 0.3], [2_000_000, 0.3], [2_000_000, 50], [2_000_000, 200], [2_000_000, 300]];
  for (const [bytesPerSecond = 0, latencyMs = 0] of links) {
    const latency = { minMs: latencyMs, maxMs: 1.02 * latencyMs };
    await simulate({ ...defaults, network: { bytesPerSecond, latency } }, async (cluster, clerk) => {
      await cluster.simulation.sleep(1_000);
      const { term, simulation } = cluster;
      const startMs = simulation.nowMs;
      await Promise.all([1, 2].map((n) => clerk.put(`big${n}`, "x".repeat(1_000_000))));
      const tookMs = simulation.nowMs - startMs;
      const link = `${bytesPerSecond} bytes/s, ${latencyMs} ms`;
      assertEquals(cluster.term, term, link);
      // The sender needs several round trips to discover the link's bandwidth, so the limit grows with the latency.
      const limitMs = 1.1 * 1_000 * 2_000_000 / bytesPerSecond + 34 * latencyMs;
      assert(tookMs < limitMs, `${link}: ${tookMs} ms`);
    });
  }
});

test(
  "an empty node catches up over a slow link without a leader change",
  async (cluster, clerk) => {
    const { simulation } = cluster;
    cluster.kill("n3");
    for (let n = 0; n < 30; n++) await clerk.put(`k${n}`, "x".repeat(100_000));
    for (const id of ["n1", "n2"]) {
      simulation.network.setLinkBandwidth(id, "n3", 250_000);
      simulation.network.setLinkBandwidth("n3", id, 250_000);
    }
    const { term } = cluster;
    const startMs = simulation.nowMs;
    await cluster.start("n3", { dataDir: "new" });
    await cluster.until("n3 to catch up", () => cluster.server("n3").status().lastApplied >= 30, 60_000);
    const tookMs = simulation.nowMs - startMs;
    assert(tookMs < 20_000, `took ${tookMs} ms; the transfer alone needs 12,000 ms`);
    assertEquals(cluster.term, term);
  },
);
