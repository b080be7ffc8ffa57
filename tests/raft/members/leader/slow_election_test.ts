/** A new leader gives silent members an election timeout to answer, however long ago its term began. */
import { assertEquals, assertGreater } from "@std/assert";
import { MembersClient } from "../../../../raft/members/client.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { slowDisk } from "../../../simulation/slow_disks/plan.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";

/** Pauses the leader, and delays the votes for its successor by a slow sync. Returns the nodes by their new roles. */
async function electSlowly(cluster: KvCluster) {
  const { simulation } = cluster;
  await cluster.startAll();
  await cluster.client().put("key", "value");
  const { term } = cluster;
  const silent = cluster.leader()!;
  const others = cluster.ids.filter((id) => id !== silent);
  const setSync = (syncMs: number): void => {
    for (const id of others) slowDisk(simulation.process(id).disk, { kind: "steady", syncMs });
  };

  setSync(1_500);
  simulation.process(silent).pause();
  await cluster.until("a candidate", () => cluster.term > term);
  const termBeganMs = simulation.nowMs;
  // Only the syncs in flight stay slow, because a leader changes no members before its first commit.
  await simulation.sleep(100);
  setSync(1);
  await cluster.until("a new leader", () => cluster.leader() !== silent);
  assertEquals(cluster.term, term + 1);
  assertGreater(simulation.nowMs - termBeganMs, 1_000, "the election has outlasted the grace period");
  const leader = cluster.leader()!;
  return { leader, silent, follower: others.find((id) => id !== leader)! };
}

for (const request of ["removal", "transfer"]) {
  Deno.test(`after a slow election, a ${request} waits for a member that has yet to answer`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { onEvent() {} });
      const { leader, silent, follower } = await electSlowly(cluster);
      const members = new MembersClient([cluster.address(leader)], cluster.platform());
      simulation.clock.after(200, () => simulation.process(silent).resume());
      // Both need the silent member, and reject if the leader takes it for dead.
      if (request === "removal") await members.remove(follower);
      else await members.lead(silent);
    });
  });
}
