/** Tests a store whose cluster version is older than this release serves. */
import { assert, assertEquals } from "@std/assert";
import { MembersClient } from "../../../../../mod.ts";
import { minWireVersion } from "../../../../../raft/core/version.ts";
import type { Simulation } from "../../../../../raft/testing/mod.ts";
import { importLastRelease } from "../../../../support/last_release.ts";
import { simulate } from "../../../../support/simulate.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";
import { slow } from "../../../../support/slow.ts";
import { restoreOldDisks } from "../../../../releases/old_disks/restore.ts";

/** An election timeout of 5 s, so that a wait for it stands out. */
const timing = { tickMs: 100, heartbeatTicks: 5, electionTimeoutTicks: 50, clockDriftBound: 1.1 };

/** Runs `test` on a stopped cluster of version 3, in which the key "k" has the key version 2. */
async function withOldStore(
  size: number,
  test: (cluster: KvCluster) => Promise<void>,
): Promise<void> {
  const start = (simulation: Simulation) => new KvCluster(simulation, { size, timing, upgradeAfterMs: Infinity });
  await simulate({ start, limitMs: 300_000 }, async (cluster) => {
    await restoreOldDisks(cluster.simulation, `key written twice, version 3, size ${size}`);
    await test(cluster);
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

slow.test("migration: a follower of the last release redirects its clients, and migrates once it leads", async () => {
  // That release migrates the store only to version 10.
  const release = await importLastRelease();
  await withOldStore(3, async (cluster) => {
    await Promise.all(["n1", "n2"].map((id) => cluster.start(id, { release })));
    await cluster.until("a leader", () => cluster.leader() !== null, 60_000);
    const follower = await cluster.start("n3");
    const clerk = cluster.client("client", { timeoutMs: 30_000 }, [cluster.address("n3")]);
    assertEquals(await clerk.get("k"), "b");
    await clerk.put("k", "c");
    assertEquals(follower.status().clusterVersion, 10);
    await new MembersClient(cluster.addresses, cluster.platform()).lead("n3");
    await clerk.put("k", "d", { ttlMs: 60_000 });
    assertEquals(follower.status().clusterVersion, minWireVersion);
  });
});
