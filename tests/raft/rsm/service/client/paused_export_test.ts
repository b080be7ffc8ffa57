import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../../kv/mod.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";
import { slow } from "../../../../support/slow.ts";

slow.test("Clerk.snapshot: a reader that pauses too long gets that reason, even if its connection has timed out", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 1 });
  await simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    for (let at = 0; at < 8; at++) await clerk.put(`k${at}`, "x".repeat(100_000));
    const readWithPause = async (pauseMs: number): Promise<number> => {
      const entries = clerk.snapshot();
      await entries.next();
      await simulation.sleep(pauseMs);
      return 1 + (await Array.fromAsync(entries)).length;
    };
    assertEquals(await readWithPause(29_000), 8);
    for (const seconds of [33, 700]) {
      const cause = `the reader paused for ${seconds} s, and a server holds unread data for only 30 s`;
      await assertRejects(() => readWithPause(1000 * seconds), ClerkError, cause);
    }
  }, { timeoutMs: 1_000_000 });
});
