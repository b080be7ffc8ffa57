/** The behaviour that the coordinator client adds to the generic service client. */
import { assertEquals } from "@std/assert";
import { CoordinatorServer } from "../../mapreduce/coordinator/coordinator.ts";
import { CoordinatorClient } from "../../mapreduce/coordinator/coordinator_client.ts";
import { Simulation } from "../../raft/testing/mod.ts";

Deno.test("mapreduce: a claim with an unknown outcome is retried even after the client's session has expired", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const listen = "10.0.0.1:7001";
    const node = simulation.process("c1");
    const peers = { c1: listen };
    await CoordinatorServer.start({ id: "c1", listen, peers, dataDir: "data", insecure: true, platform: node.start() });
    const client = new CoordinatorClient([listen], simulation.process("worker").start());
    const claim = { kind: "claim", worker: "w1", job: null } as const;
    assertEquals(await client.command(claim), { kind: "noJob" });
    // The worker's claim (its request for a task) is executed, but the answer is lost. Then a day passes, so the
    // client's session expires.
    simulation.network.block("c1", "worker");
    const claimed = client.command(claim);
    await simulation.sleep(1_000);
    node.time.jumpWall(86_400_000);
    simulation.network.resetConnections("worker");
    simulation.network.unblock("c1", "worker");
    assertEquals(await claimed, { kind: "noJob" });
  });
});
