/** On a quiet cluster, no watch waits for a heartbeat. The time is virtual, so the delays are exact. */
import { assertLess } from "@std/assert";
import type { Clerk, ShardClerk } from "../../../../mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { inWorld, numberOf } from "../../shards/in_world.ts";

/** Asserts that each event follows the put's reply well within a tick, whenever the last heartbeat was. */
async function assertPrompt(simulation: Simulation, writer: Clerk | ShardClerk, reader: typeof writer): Promise<void> {
  await using watch = reader.watch({ prefix: "" });
  await watch.started;
  for (let round = 0; round < 8; round++) {
    const seenMs = watch.next().then(() => simulation.nowMs);
    await simulation.sleep(113 + 7 * round);
    await writer.put(`key ${round}`, "");
    const writtenMs = simulation.nowMs;
    assertLess(await seenMs - writtenMs, 5);
  }
}

Deno.test("watch delay: every node reports a put at once", async () => {
  using simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation);
  await simulation.run(async () => {
    for (const server of await cluster.startAll()) await assertPrompt(simulation, cluster.client(), server.clerk());
  }, { timeoutMs: 60_000 });
});

slow.test("watch delay: shard groups report a put at once", () =>
  inWorld({ groups: [1, 2] }, async (world, simulation) => {
    await world.settled(numberOf(await world.controller().join(world.groups(1, 2))), [1, 2]);
    for (let client = 0; client < 3; client++) await assertPrompt(simulation, world.clerk(), world.clerk());
  }));
