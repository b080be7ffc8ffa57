/** Tests a store whose cluster version is older than this release serves. */
import { assert, assertEquals } from "@std/assert";
import { MembersClient } from "../../../../../mod.ts";
import { minWireVersion } from "../../../../../raft/core/version.ts";
import type { Simulation } from "../../../../../raft/testing/mod.ts";
import { importOldestPeer, type ReleaseModule } from "../../../../support/oldest_peer.ts";
import { simulate } from "../../../../support/simulate.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";
import { slow } from "../../../../support/slow.ts";

/** An election timeout of 5 s, so that a wait for it stands out. */
const timing = { tickMs: 100, heartbeatTicks: 5, electionTimeoutTicks: 50, clockDriftBound: 1.1 };

/** Runs `test` on a stopped cluster of version 3, in which the key "k" has the key version 2. */
async function withOldStore(
  size: number,
  test: (cluster: KvCluster, release: ReleaseModule) => Promise<void>,
): Promise<void> {
  const release = await importOldestPeer();
  const start = (simulation: Simulation) => new KvCluster(simulation, { size, timing, upgradeAfterMs: Infinity });
  await simulate({ start, limitMs: 300_000 }, async (cluster) => {
    await cluster.startAll({ release, version: 3 });
    const clerk = new release.Clerk(cluster.addresses, { ...cluster.platform("old"), timeoutMs: 60_000 });
    for (const value of ["a", "b"]) await clerk.put("k", value);
    await clerk.close();
    await cluster.stopAll();
    await test(cluster, release);
  });
}

for (const ids of [["n1"], ["n1", "n2"]]) {
  const where = ids.length === 1 ? "a single node" : "a cluster with a member down";
  Deno.test(`migration: the first calls on ${where} wait for no election timeout, and follow the migrations`, () =>
    withOldStore(ids.length === 1 ? 1 : 3, async (cluster) => {
      await Promise.all(ids.map((id) => cluster.start(id)));
      await cluster.until("a leader", () => cluster.leader() !== null, 60_000);
      const leader = cluster.leader() ?? "";
      const clerk = cluster.client("client", {}, [cluster.address(leader)]);
      const startMs = cluster.simulation.nowMs;
      await Promise.all([clerk.delete("k"), clerk.put("k", "c")]);
      const elapsedMs = cluster.simulation.nowMs - startMs;
      assert(elapsedMs < 500, `the calls took ${elapsedMs} ms`);
      assertEquals(cluster.server(leader).status().clusterVersion, minWireVersion);
      assertEquals(await clerk.getWithVersion("k"), { value: "c", version: 3 });
    }));
}

slow.test("migration: a follower of 0.15.0 redirects its clients, and migrates once it leads", () =>
  withOldStore(3, async (cluster, release) => {
    await Promise.all(["n1", "n2"].map((id) => cluster.start(id, { release })));
    await cluster.until("a leader", () => cluster.leader() !== null, 60_000);
    const follower = await cluster.start("n3");
    const clerk = cluster.client("client", { timeoutMs: 30_000 }, [cluster.address("n3")]);
    assertEquals(await clerk.get("k"), "b");
    await clerk.put("k", "c");
    assertEquals(follower.status().clusterVersion, 3);
    await new MembersClient(cluster.addresses, cluster.platform()).lead("n3");
    await clerk.put("k", "d", { ttlMs: 60_000 });
    assertEquals(follower.status().clusterVersion, minWireVersion);
  }));
