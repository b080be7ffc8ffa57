/**
 * More seeds of the scenario than the small swarm runs, and the limits that it does not draw.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slowDisk } from "./plan.ts";
import { runSlowDisks } from "./slow_disks.ts";

Deno.test("on slow disks, every step ends within its number of syncs", async () => {
  for (let seed = 17; seed <= 60; seed++) {
    assertEquals((await runSlowDisks(seed)).violation, null, `replay: deno task sim --seed ${seed} --focus syncs`);
  }
});

Deno.test("a cluster bootstraps although one node's writes outlast the timeout of a request", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { onEvent() {} });
    slowDisk(simulation.process("n3").disk, { kind: "steady", syncMs: 5_000 });
    await cluster.startAll();
    await cluster.until("a leader", () => cluster.leader() !== null, 10 * 5_000);
  }, { timeoutMs: 600_000 });
});

Deno.test("disks that all become uneven keep their leader", async () => {
  for (const seed of [1, 2, 3, 4]) {
    using simulation = new Simulation({ seed });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { onEvent() {} });
      await cluster.startAll();
      const clerk = cluster.client();
      await clerk.put("key", "");
      const { term } = cluster;
      for (const id of cluster.ids) slowDisk(simulation.process(id).disk, { kind: "uneven", syncMs: 900 });
      for (let count = 0; count < 100; count++) await clerk.put("key", `${count}`);
      assertEquals(cluster.term, term, `seed ${seed}`);
    }, { timeoutMs: 600_000 });
  }
});
