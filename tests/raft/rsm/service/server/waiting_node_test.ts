/** A node that has not joined a cluster yet rejects every call and explains why. */
import { assertRejects } from "@std/assert";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";

Deno.test("a node that is waiting to bootstrap rejects every read and write, and says what it is waiting for", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 2 });
    await cluster.start("n1");
    await simulation.sleep(60_000);
    const clerk = cluster.client("client", { timeoutMs: 1_000 }, [cluster.address("n1")]);
    const calls = [
      () => clerk.put("k", "v"),
      () => clerk.get("k"),
      () => clerk.get("k", { consistency: "lease" }),
      () => clerk.get("k", { consistency: "stale" }),
    ];
    for (const call of calls) {
      await assertRejects(call, Error, "n1 waits: bootstrapping a new cluster needs all of n1, n2");
    }
  });
});
