/** A client that reaches one node only, as through a forwarded port. */
import { assertEquals, assertRejects } from "@std/assert";
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

const peers: Readonly<Record<string, string>> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

Deno.test("a client that cannot reach the leader is told where it is; reads through one node work", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const servers = await Promise.all(
      Object.entries(peers).map(([id, listen]) =>
        KvServer.start({ id, listen, peers, dataDir: "data", platform: simulation.process(id).start() })
      ),
    );
    await simulation.sleep(2_000);
    const leader = servers.find((server) => server.status().role === "leader")?.id ?? "";
    const reached = leader === "n1" ? "n2" : "n1";
    for (const id of Object.keys(peers)) if (id !== reached) simulation.network.block("client", id, "reset");
    const { network, clock, random } = simulation.process("client").start();
    const clerk = new Clerk([peers[reached] ?? ""], { network, clock, random, timeoutMs: 3_000 });
    await assertRejects(
      () => clerk.put("k", "v"),
      Error,
      `the leader is at ${peers[leader]}, which this client cannot reach`,
    );
    assertEquals(await clerk.get("k", { consistency: "stale" }), "");
    simulation.network.heal();
    await clerk.put("k", "v");
  });
});
