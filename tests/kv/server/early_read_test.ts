/** A node that has yet to replay its log does not know which keys have a TTL. */
import { assertEquals, assertLess } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { slowDisk } from "../../simulation/slow_disks/plan.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

Deno.test("a read that arrives before the log is replayed sees no key that expired during the downtime", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { onEvent() {} });
    const leaderApplied = (): number => cluster.server(cluster.leader()!).status().lastApplied;
    await cluster.startAll();
    await cluster.client().put("code", "1234", { ttlMs: 2_000 });
    const putIndex = leaderApplied();
    for (const id of cluster.ids) cluster.kill(id);
    await simulation.sleep(3_000);

    // The replay waits for the new leader's first commit, which takes a sync.
    for (const id of cluster.ids) slowDisk(simulation.process(id).disk, { kind: "steady", syncMs: 200 });
    await cluster.startAll();
    await cluster.until("a leader", () => cluster.leader() !== null);
    const read = cluster.client("reader", {}, [cluster.address(cluster.leader()!)]).get("code");
    await simulation.sleep(50);
    assertLess(leaderApplied(), putIndex, "the read has had time to arrive before the replay");
    assertEquals(await read, "");
  });
});
