/** How soon followers learn of a commit, and how many messages that takes. */
import { assertEquals } from "@std/assert";
import type { RaftConfig } from "../../../raft/core/config.ts";
import { TestCluster } from "./cluster.ts";

const heartbeatTicks = 4;

/** Returns a cluster whose leader `a` has a full budget, and has just sent a round of heartbeats. */
function quietCluster(config: Partial<RaftConfig> = {}): TestCluster {
  const cluster = new TestCluster(["a", "b", "c"], { learners: ["d"], config: { heartbeatTicks, ...config } });
  cluster.tick(10, ["b", "c"]);
  cluster.tick(20);
  const leader = cluster.node("a").raft.leader ?? "";
  cluster.step(leader, { type: "transferLeader", to: "a" });
  cluster.settle();
  cluster.tick(2 * heartbeatTicks);
  assertEquals(cluster.node("a").raft.ticksToNextSend, heartbeatTicks);
  cluster.sent.length = 0;
  return cluster;
}

function write(cluster: TestCluster, count: number): void {
  for (let done = 0; done < count; done++) {
    cluster.propose("a", "x");
    cluster.settle();
  }
}

function heartbeatsTo({ sent }: TestCluster, id: string): number {
  return sent.filter((one) => one.to === id && one.type === "AppendEntries" && one.entries.length === 0).length;
}

Deno.test("commit notices: voters and learners apply each write of a short chain without a tick", () => {
  const cluster = quietCluster();
  for (const count of [1, 2, 3, 4]) {
    write(cluster, 1);
    for (const id of "bcd") assertEquals([cluster.appliedTexts(id).length, heartbeatsTo(cluster, id)], [count, count]);
  }
});

Deno.test("commit notices: the last write of a long burst waits for one tick", () => {
  const cluster = quietCluster();
  write(cluster, 20);
  assertEquals([cluster.appliedTexts("b").length, cluster.node("a").raft.ticksToNextSend], [19, 1]);
  cluster.tick();
  assertEquals([cluster.appliedTexts("b").length, cluster.node("a").raft.ticksToNextSend], [20, heartbeatTicks - 1]);
});

Deno.test("commit notices: a busy leader sends a burst and then one in each tick, and an idle leader none", () => {
  const cluster = quietCluster();
  const rounds = 3;
  const ticks = rounds * heartbeatTicks;
  cluster.tick(ticks);
  assertEquals(heartbeatsTo(cluster, "b"), rounds);
  cluster.sent.length = 0;
  write(cluster, 5);
  for (let tick = 0; tick < ticks; tick++) {
    cluster.tick();
    write(cluster, 5);
  }
  assertEquals(heartbeatsTo(cluster, "b"), rounds + 4 + ticks);
});

Deno.test("commit notices: a lagging follower gets none for entries that it has not been sent", () => {
  const cluster = quietCluster({ maxInflightAppends: 1 });
  cluster.cut.add("c>a");
  write(cluster, 3);
  assertEquals([heartbeatsTo(cluster, "c"), cluster.node("a").raft.ticksToNextSend], [1, heartbeatTicks]);
});
