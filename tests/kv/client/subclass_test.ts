/** A program may extend `Clerk` with fields of its own. */
import { assertEquals } from "@std/assert";
import { Clerk } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

Deno.test("a subclass of Clerk with fields such as `servers` and `order` reads a snapshot", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  class OwnClerk extends Clerk {
    servers = cluster.addresses;
    queue = [];
    order = "asc";
    lifetime = 0;
  }
  await simulation.run(async () => {
    await cluster.startAll();
    await using clerk = new OwnClerk(cluster.addresses, cluster.platform());
    await clerk.put("color", "blue");
    assertEquals(await Array.fromAsync(clerk.snapshot(), ({ value }) => value), ["blue"]);
  });
});
