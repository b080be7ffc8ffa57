/** When a reset connection is a sign that the leader's process has died. */
import { assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";

/** Returns the number of elections within 150 ms of a fault that follows a put of 8 kB. */
async function earlyElections(fault: (cluster: KvCluster, leader: string) => void | Promise<void>): Promise<number> {
  using simulation = new Simulation({ seed: 1 });
  return await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    await simulation.sleep(1_500);
    await cluster.client().put("k", "x".repeat(8_000));
    const { term } = cluster;
    await fault(cluster, cluster.leader() ?? "");
    await simulation.sleep(150);
    return cluster.term - term;
  });
}

Deno.test("reset: a busy leader that dies with a reset is replaced at once", async () => {
  const elections = await earlyElections((cluster, leader) => {
    cluster.simulation.network.resetConnections(leader);
    cluster.kill(leader);
  });
  assertEquals(elections, 1);
});

slow.test("reset: a busy leader stays if its port is open or silent", async () => {
  const faults = [
    () => {},
    (simulation: Simulation, leader: string) => simulation.process(leader).pause(),
    (simulation: Simulation, leader: string) => simulation.network.disconnect(leader),
  ];
  for (const fault of faults) {
    const elections = await earlyElections(({ simulation }, leader) => {
      simulation.network.resetConnections(leader);
      fault(simulation, leader);
    });
    assertEquals(elections, 0);
  }
});

Deno.test("reset: a leader with nothing to read stays, although a firewall resets and refuses its connections", async () => {
  const elections = await earlyElections(async ({ simulation }, leader) => {
    await simulation.sleep(250);
    simulation.network.disconnect(leader, "reset");
  });
  assertEquals(elections, 0);
});
