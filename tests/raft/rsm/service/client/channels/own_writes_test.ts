/** A stale read after a failover sees the client's own writes, but needs no majority. */
import { assertEquals, assertLess } from "@std/assert";
import { MembersClient } from "../../../../../../mod.ts";
import { simulatedTests } from "../../../../../support/simulate.ts";

const stale = { consistency: "stale" } as const;

/** The Clerk has written "old" and "new". n3 lacks "new", and is the only node that the Clerk still reaches. */
const test = simulatedTests({
  topic: "own writes",
  onEvent() {},
  async around(cluster, body, simulation) {
    await new MembersClient(cluster.addresses, cluster.platform("operator")).lead("n1");
    const clerk = cluster.client("client");
    await clerk.put("k", "old");
    await simulation.sleep(500);
    for (const id of ["n1", "n2"]) simulation.network.block(id, "n3");
    await clerk.put("k", "new");
    for (const id of ["n1", "n2"]) cluster.kill(id);
    await body(cluster, clerk);
  },
});

test("a read waits until a lagging follower has caught up", async (cluster, clerk) => {
  const { simulation } = cluster;
  simulation.network.block("n2", "client");
  await cluster.start("n2");
  await simulation.sleep(3_000);
  const reading = clerk.get("k", stale);
  await simulation.sleep(100);
  simulation.network.unblock("n2", "n3");
  assertEquals(await reading, "new");
});

test("without a majority, only the first read waits, and for no more than half of its time", async (cluster, clerk) => {
  const { simulation } = cluster;
  assertEquals(await clerk.get("k", { ...stale, timeoutMs: 600 }), "old");
  assertEquals(await clerk.get("k", stale), "old");
  const startMs = simulation.nowMs;
  assertEquals(await clerk.get("k", stale), "old");
  assertLess(simulation.nowMs - startMs, 100);
});
