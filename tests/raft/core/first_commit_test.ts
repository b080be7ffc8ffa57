/** A leader announces the commit of its no-op only if somebody can be waiting for it. */
import { assertEquals } from "@std/assert";
import { TestCluster } from "./cluster.ts";

const heartbeatTicks = 4;

/** Bootstraps a cluster, and stops when `a` has committed its no-op, at index 2. */
function newCluster(): TestCluster {
  const cluster = new TestCluster(["a", "b", "c"], { config: { heartbeatTicks } });
  const { configuration } = cluster;
  for (const id of cluster.nodes.keys()) {
    cluster.step(id, {
      type: "begin",
      entry: { kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration },
    });
  }
  for (let tick = 0; tick < 20 && cluster.node("a").raft.role !== "leader"; tick++) cluster.tick(1, ["a"]);
  return cluster;
}

function commitIndexes({ nodes }: TestCluster): number[] {
  return [...nodes.values()].map(({ raft }) => raft.log.commitIndex);
}

Deno.test("commit notices: a cluster's first no-op waits for the next heartbeat", () => {
  const cluster = newCluster();
  assertEquals([commitIndexes(cluster), cluster.node("a").raft.ticksToNextSend], [[2, 0, 0], heartbeatTicks]);
  cluster.tick(heartbeatTicks);
  assertEquals(commitIndexes(cluster), [2, 2, 2]);
});

Deno.test("commit notices: a reader learns of the first no-op at once", () => {
  const cluster = newCluster();
  cluster.step("b", { type: "readIndex", context: 1 });
  cluster.settle();
  assertEquals(commitIndexes(cluster), [2, 2, 0]);
});

Deno.test("commit notices: the first command is announced", () => {
  const cluster = newCluster();
  cluster.propose("a", "x");
  cluster.settle();
  assertEquals(commitIndexes(cluster), [3, 3, 3]);
});

Deno.test("commit notices: a later no-op is announced, because it decides an earlier leader's proposals", () => {
  const cluster = newCluster();
  cluster.step("a", { type: "transferLeader", to: "b" });
  cluster.settle();
  assertEquals([cluster.node("b").raft.role, commitIndexes(cluster)], ["leader", [3, 3, 3]]);
});
