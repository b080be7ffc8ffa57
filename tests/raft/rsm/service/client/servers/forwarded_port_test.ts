/** Tests a client that can reach only one node, for example through a forwarded port. */
import { assertEquals, assertRejects } from "@std/assert";
import { Simulation } from "../../../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../../../support/simulated_cluster.ts";

Deno.test("a client that cannot reach the leader gets an error with the leader's address; stale reads still work", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    await simulation.sleep(2_000);
    const leader = cluster.leader() ?? "";
    const reached = leader === "n1" ? "n2" : "n1";
    for (const id of cluster.ids) if (id !== reached) simulation.network.block("client", id, "reset");
    const clerk = cluster.client("client", { timeoutMs: 3_000 }, [cluster.address(reached)]);
    await assertRejects(
      () => clerk.put("k", "v"),
      Error,
      `the leader is at ${cluster.peers[leader]}, which this client cannot reach`,
    );
    assertEquals(await clerk.get("k", { consistency: "stale" }), "");
    simulation.network.heal();
    await clerk.put("k", "v");
  });
});
