/** What a service offers to the program in which it runs. */
import { assertEquals, assertRejects } from "@std/assert";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { LineCluster } from "../line_cluster.ts";

Deno.test("Service: proposes and reads locally, counts calls, and reports the members that do not answer", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const [roles, stops] = [new Set<string>(), [] as unknown[]];
    const cluster = new LineCluster(simulation, {
      onStatus: ({ role }) => roles.add(role),
      onStopped: (reason) => stops.push(reason),
    });
    await cluster.startAll();
    const n1 = cluster.server("n1");
    await using client = n1.client();
    assertEquals([await client.execute("a"), await client.read("a")], ["1", "1"]);
    const leader = cluster.server(cluster.leader()!);
    assertEquals([leader.status().calls, roles.has("leader"), await leader.executeOwn("a")], [2, true, null]);
    await new Promise<void>((resolve) => leader.propose("a", resolve));
    assertEquals([await n1.read("a"), n1.unavailableReason], ["2", ""]);

    await cluster.stop("n2");
    const { voters, members } = await n1.clusterStatus(new AbortController().signal);
    assertEquals(
      [voters.toSorted(), members.map(({ kind }) => kind), stops.length],
      [cluster.ids, ["up", "down", "up"], 1],
    );
    cluster.kill("n3");
    await assertRejects(() => client.execute("b", { timeoutMs: 3_000 }), Error, "no majority: n2, n3 do not answer");
    await assertRejects(() => n1.caughtUp({ timeoutMs: 100 }));
  });
});
