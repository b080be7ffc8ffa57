/** A single node whose log has commands of cluster version 3 grows into a cluster. */
import { assertEquals } from "@std/assert";
import { MembersClient } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { importOldestPeer } from "../../support/oldest_peer.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "./app_cluster.ts";

const state = (): { count: number } => ({ count: 0 });
const commands = { add: (counter: { count: number }) => ++counter.count };

slow.test("migration: a leader that has compared its old state does not ask a new voter to confirm it", async () => {
  const release = await importOldestPeer();
  using simulation = new Simulation({ seed: 1 });
  const cluster = new AppCluster(simulation, { state, commands, size: 1, upgradeAfterMs: Infinity });
  await simulation.run(async () => {
    await (await cluster.start("n1", { release, version: 3 })).call.add();
    await cluster.stop("n1");
    const app = await cluster.start("n1", { maxRaftState: 2_000 });
    // The new voter gets a snapshot, so it has no digest of the old state.
    for (let count = 2; count <= 100; count++) await app.call.add();
    await cluster.start("n2", { join: cluster.addresses });
    await new MembersClient(cluster.addresses, cluster.platform()).add("n2", cluster.address("n2"));
    assertEquals(await app.call.add(undefined, { timeoutMs: 200 }), 101);
  }, { timeoutMs: 120_000 });
});
