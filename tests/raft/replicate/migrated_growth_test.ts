/** A single node whose log has commands of cluster version 3 grows into a cluster. */
import { assertEquals } from "@std/assert";
import { MembersClient } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "./app_cluster.ts";
import { shop } from "../../releases/old_disks/programs.ts";
import { restoreOldDisks } from "../../releases/old_disks/restore.ts";

slow.test("migration: a leader that has compared its old state does not ask a new voter to confirm it", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new AppCluster(simulation, { ...shop, size: 1, upgradeAfterMs: Infinity });
  await simulation.run(async () => {
    await restoreOldDisks(simulation, "five sales of 50, version 3, size 1");
    const app = await cluster.start("n1", { maxRaftState: 2_000 });
    // The new voter gets a snapshot, so it has no digest of the old state.
    for (let count = 6; count <= 100; count++) await app.call.sell(1);
    await cluster.start("n2", { join: cluster.addresses });
    await new MembersClient(cluster.addresses, cluster.platform()).add("n2", cluster.address("n2"));
    assertEquals(await app.call.sell(1, { timeoutMs: 200 }), 101);
  }, { timeoutMs: 120_000 });
});
