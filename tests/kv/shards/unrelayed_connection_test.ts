import { assertEquals, assertRejects } from "@std/assert";
import { Connections } from "../../../kv/shards/connections.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

Deno.test("connections: one that should be relayed, but is not, is closed", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    const { network, clock } = cluster.platform();
    const open = new Set();
    const connect = async (...all) => {
      const socket = await network.connect(...all);
      const close = socket.close.bind(socket);
      open.add(socket);
      socket.close = (...reason) => {
        open.delete(socket);
        return close(...reason);
      };
      return socket;
    };
    const connections = new Connections({ network: { connect }, clock, connectTimeoutMs: 1_000 });
    const destination = { address: cluster.address("n1"), clusterName: "", clusterId: "", asksForRelay: true };
    await assertRejects(() => connections.open(destination), Error, "does not relay");
    assertEquals(open.size, 0);
  });
});
