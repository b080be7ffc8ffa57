/** A graceful close of a member whose log is long. */
import { assert, assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { setThresholds } from "../../support/thresholds.ts";

const thresholdBytes = 20_000;

/** Returns how long the close of a follower takes, and its log afterwards. Its disk first changes to `syncMs`. */
async function closeWithLongLog(syncMs: number): Promise<{ tookMs: number; logBytes: number }> {
  using _ = setThresholds({ "snapshot.defaultLogBytes": thresholdBytes, "snapshot.minReplayFactor": 100_000 });
  using simulation = new Simulation({ seed: 1 });
  return await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    const clerk = cluster.client();
    for (let at = 0; at < 10; at++) await clerk.put(`key/${at}`, "x".repeat(10_000));
    const id = cluster.ids.find((one) => one !== cluster.leader())!;
    const server = cluster.server(id);
    while (server.status().logBytes < 1.5 * thresholdBytes) await clerk.put("key", "x".repeat(1_000));
    const { disk } = simulation.process(id);
    await simulation.sleep(100);
    disk.profile = { ...disk.profile, sync: { minMs: syncMs, maxMs: syncMs } };
    const sinceMs = simulation.nowMs;
    assert(server.status().logBytes > thresholdBytes);
    const closing = server.close({ graceMs: 5_000, waitFor: simulation.sleep(500) });
    await simulation.sleep(400);
    const { logBytes } = server.status();
    await closing;
    return { tookMs: simulation.nowMs - sinceMs, logBytes };
  });
}

Deno.test("graceful close: a snapshot is saved during the grace period, and adds nothing to it", async () => {
  const { tookMs, logBytes } = await closeWithLongLog(50);
  assertEquals(logBytes < 1_000, true);
  assert(tookMs < 1_000, `${tookMs} ms`);
});

Deno.test("graceful close: a snapshot that takes too long is abandoned", async () => {
  const { tookMs, logBytes } = await closeWithLongLog(900);
  assert(logBytes > thresholdBytes);
  assert(tookMs < 3_000, `${tookMs} ms`);
});

Deno.test("graceful close: a snapshot is no longer synced in steps once the node stops", async () => {
  using _ = setThresholds({
    "snapshot.defaultLogBytes": thresholdBytes,
    "snapshot.minReplayFactor": 100_000,
    "steppedSync.stepBytes": 1024,
  });
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    const clerk = cluster.client();
    for (let at = 0; at < 30; at++) await clerk.put(`key/${at}`, "x".repeat(100_000));
    for (let at = 0; at < 150; at++) await clerk.put("key", "x".repeat(1_000));
    await simulation.sleep(1_000);
    const id = cluster.ids.find((one) => one !== cluster.leader())!;
    const { disk } = simulation.process(id);
    disk.profile = { ...disk.profile, sync: { minMs: 100, maxMs: 100 } };
    const server = cluster.server(id);
    assert(server.status().logBytes > thresholdBytes);
    await server.close({ graceMs: 5_000, waitFor: simulation.sleep(200) });
    assertEquals(server.status().logBytes < 1_000, true);
  });
});
