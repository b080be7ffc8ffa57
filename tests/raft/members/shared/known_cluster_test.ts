/** The connections on which a node sends requests to other members. */
import { assertEquals, assertRejects } from "@std/assert";
import { emptyConfiguration } from "../../../../raft/core/configuration.ts";
import { KnownCluster } from "../../../../raft/members/shared/known_cluster.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";

Deno.test("known cluster: a stop ends dials and requests at once, and refuses later ones", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    const known = new KnownCluster({
      ...cluster.platform("new"),
      meta: { meta: { memberId: "new#1", clusterName: "balsa", clusterId: "" } },
      stored: emptyConfiguration,
      version: currentVersion,
      addressSources: () => ({ listen: "new:7001", bound: "10.0.0.9:7001" }),
      askTimeoutMs: 1_000,
    });
    const dial = (signal?) => known.dial(cluster.address("n1"), 1, signal);
    const nodes = [await dial(), await dial()];
    simulation.network.disconnect("n1", "hold");
    const replies = nodes.map((node) => assertRejects(() => node.request({ kind: "time" })));
    const dialling = dial();
    const stoppedMs = simulation.nowMs;
    known.stopRequests();
    await Promise.all(replies);
    assertEquals([(await dialling).kind, (await dial()).kind], ["unreachable", "unreachable"]);
    assertEquals(simulation.nowMs, stoppedMs);
    await assertRejects(() => dial(AbortSignal.abort()));
  });
});
