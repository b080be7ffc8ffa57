/** The monitor hides from the models what the harness does to make a replica diverge. */
import { assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { releases } from "../faults/upgrades.ts";
import { Counters } from "../reports/counters.ts";
import { Monitor } from "./monitor.ts";
import { observe } from "./observation.ts";

Deno.test("the models see no stray command of a disregarded machine, whichever node ran last", async () => {
  using simulation = new Simulation({ seed: 1 });
  const options = { hasLeases: false, maxRaftState: -1, allowsDowngrades: false, versionOf: () => releases.newer };
  const monitor = new Monitor(simulation, new Counters(), () => {}, options);
  using _observation = observe(monitor);
  const seenKeys: string[] = [];
  monitor.operationListeners.push(({ operation }) => {
    if (operation.kind === "put") seenKeys.push(operation.key);
  });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { onEvent() {} });
    await cluster.startAll();
    await cluster.client().put("real", "");
    await cluster.until("the put on all replicas", () => seenKeys.length === 3);
    for (const [id, server] of cluster.servers) {
      const machine = monitor.machineOf(id)!;
      const { lastApplied, term } = server.status();
      const context = { index: lastApplied, term, clusterTimeMs: server.service.clusterTimeMs };
      monitor.disregard(machine);
      machine.apply({ kind: "plain", commands: [{ kind: "put", key: "stray", value: "" }] }, context);
    }
    assertEquals(seenKeys, ["real", "real", "real"]);
  });
});
