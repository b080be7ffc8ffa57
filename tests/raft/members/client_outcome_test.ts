/** What the operator's client reports if a reply is lost. */
import { assertEquals, assertRejects } from "@std/assert";
import { MembersClient, MembersError } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { cut } from "../../support/relays.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

Deno.test("members: a transfer that times out has an unknown outcome only if its request was sent", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  await simulation.run(async () => {
    await cluster.startAll();
    const members = new MembersClient(cluster.addresses, { ...cluster.platform(), timeoutMs: 2_000 });
    await members.lead("n1");
    simulation.network.setLinkLatency("n2", "n1", { minMs: 100, maxMs: 100 });
    const unanswered = assertRejects(() => members.lead("n2"), MembersError);
    await cluster.until("n2 takes over", () => cluster.server("n2").status().role === "leader");
    cut(simulation, "client", cluster.ids, "hold");
    assertEquals((await unanswered).outcome, "unknown");
    assertEquals((await assertRejects(() => members.lead("n3"), MembersError)).outcome, "notDone");
  });
});
