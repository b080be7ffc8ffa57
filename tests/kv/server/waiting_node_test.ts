/** A node that is in no cluster yet answers every call with the reason. */
import { assertRejects } from "@std/assert";
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";

Deno.test("a node that waits to be let in says so to whoever writes or reads", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const [listen, peers] = ["127.0.0.1:7001", { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" }];
    await KvServer.start({ id: "n1", listen, peers, dataDir: "data", platform: simulation.process("n1").start() });
    await simulation.sleep(60_000);
    const { network, clock, random } = simulation.process("client").start();
    const clerk = new Clerk([listen], { network, clock, random, timeoutMs: 1_000 });
    const calls = [
      () => clerk.put("k", "v"),
      () => clerk.get("k"),
      () => clerk.get("k", { consistency: "lease" }),
      () => clerk.get("k", { consistency: "stale" }),
    ];
    for (const call of calls) {
      await assertRejects(call, Error, "n1 waits: bootstrapping a new cluster needs all of n1, n2");
    }
  });
});
