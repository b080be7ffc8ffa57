/**
 * Nodes that are busy with a large entry cause no election, and real failures are still noticed.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { simulate } from "../../../support/simulate.ts";
import type { KvCluster } from "../../../support/simulated_cluster.ts";

const large = 1_000_000;

/** Runs `scenario` right after a put of `bytes` has been committed. */
async function afterPut<Result>(
  bytes: number,
  scenario: (cluster: KvCluster, simulation: Simulation, leader: string) => Promise<Result>,
): Promise<Result> {
  return await simulate({}, async (cluster, simulation) => {
    await cluster.client().put("key", "v".repeat(bytes));
    return await scenario(cluster, simulation, cluster.leader()!);
  });
}

for (const who of ["leader", "followers"] as const) {
  const keepsLeader = (bytes: number) =>
    afterPut(bytes, async (cluster, simulation, leader) => {
      const { term } = cluster;
      const busy = cluster.ids.filter((id) => (id === leader) === (who === "leader"));
      for (const id of busy) simulation.process(id).pause();
      await simulation.sleep(1_000);
      for (const id of busy) simulation.process(id).resume();
      await cluster.client("next").put("key", "next");
      return cluster.term === term;
    });

  Deno.test(`apply grace: a second of silence of the ${who} causes an election only after a small entry`, async () => {
    assertEquals([await keepsLeader(large), await keepsLeader(100_000)], [true, false]);
  });
}

const failoverMs = (fail: (cluster: KvCluster, leader: string) => void, quietMs = 0) =>
  afterPut(large, async (cluster, simulation, leader) => {
    await simulation.sleep(quietMs);
    const startMs = simulation.nowMs;
    fail(cluster, leader);
    await cluster.until("a new leader", () => cluster.leader() !== null);
    return simulation.nowMs - startMs;
  });

Deno.test("apply grace: it delays no failover after a crash, and others only while it lasts", async () => {
  const losePower = (cluster: KvCluster, leader: string) => cluster.kill(leader, "power");
  const times = {
    crash: await failoverMs((cluster, leader) => cluster.kill(leader, "process")),
    power: await failoverMs(losePower),
    later: await failoverMs(losePower, 1_100),
  };
  assert(times.crash < 700 && times.power < 1_700 && times.later < 700, JSON.stringify(times));
});

Deno.test("apply grace: more large entries give no more time to a leader that hears nobody", async () => {
  const ledMs = await afterPut(large, async (cluster, simulation, leader) => {
    const clerk = cluster.client("writer");
    await clerk.put("key", "small");
    // The followers still get its heartbeats, so only the leader can end the outage.
    for (const id of cluster.ids) if (id !== leader) simulation.network.block(id, leader);
    const startMs = simulation.nowMs;
    const putLarge = (key: string) => void clerk.put(key, "v".repeat(large)).catch(() => {});
    putLarge("first");
    await simulation.sleep(800);
    putLarge("second");
    await cluster.until("the leader steps down", () => cluster.leader() !== leader);
    return simulation.nowMs - startMs;
  });
  assert(ledMs < 1_500, `${ledMs} ms`);
});
