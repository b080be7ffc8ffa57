/** The cost of the check. `tests/simulation/two_clusters/` tests its decisions. */
import { assertEquals } from "@std/assert";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { MembersClient } from "../../../../raft/mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";

Deno.test("after a failover, a client needs one handshake with the given follower and one with the leader", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  await simulation.run(async () => {
    await cluster.startAll();
    const operator = new MembersClient(cluster.addresses, cluster.platform("operator"));
    await operator.lead("n1");
    const platform = cluster.platform();
    const reached: string[] = [];
    const network: Network = {
      listen: (...all) => platform.network.listen(...all),
      async connect(address, options) {
        const socket = await platform.network.connect(address, options);
        reached.push(address);
        return socket;
      },
    };
    const given = [cluster.address("n2")];
    const clerk = cluster.client("client", { network }, given);
    const members = new MembersClient(given, { ...platform, network });
    const calls = [() => clerk.put("key", "value"), () => members.list()];
    for (const call of calls) await call();

    cluster.kill("n1");
    await operator.lead("n3");
    for (const call of calls) {
      reached.length = 0;
      await call();
      assertEquals(reached, [...given, cluster.address("n3")]);
    }
  });
});
