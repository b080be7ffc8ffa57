/** What a node does and reports when it stops, on both layers. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { NotDoneError } from "../../../mod.ts";
import { snapshotLine, testLayer, testLayers } from "../../support/layers.ts";

testLayers("a failed leader resigns before it reports its stop", { size: 1 }, async ({ cluster }) => {
  const seen = [];
  cluster.kill("n1");
  const program = await cluster.start("n1", {
    beforeApply: () => JSON.parse("{"),
    onStatus: ({ role }) => seen.push(role),
    onStopped: () => seen.push("stopped"),
  });
  await assertRejects(() => program.add("a"));
  assertEquals(seen.slice(-3), ["leader", "follower", "stopped"]);
  assertEquals([program.status().leader, program.server.leader, program.node.activeLeader], [null, null, null]);
});

testLayers("nothing is applied after a stop in the same turn", { size: 1 }, async ({ leader }) => {
  leader.options.beforeApply = () => leader.node.fail(new Error("stop"));
  await Promise.allSettled([leader.add("a"), leader.add("b")]);
  assertEquals(leader.calls, ["apply a"]);
});

/** Returns a follower that has begun to restore a snapshot of five chunks. */
async function restoringFollower({ cluster, leader, simulation, followers: [{ options: { id } }] }, afterChunk) {
  cluster.kill(id);
  await simulation.sleep(2_000);
  await leader.add("x".repeat(300_000));
  const index = await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index === index);
  await leader.add("later");
  const follower = await cluster.start(id, { afterChunk });
  await cluster.until("a restore", () => follower.calls.includes("restore"));
  return follower;
}

for (const [chunkMs, limitMs] of [[300, 500], [60_000, 1_200]]) {
  testLayers(`close() ends a restore that takes ${chunkMs} ms for each chunk`, {}, async (context) => {
    const { simulation } = context;
    const follower = await restoringFollower(context, () => simulation.sleep(chunkMs));
    const startedMs = simulation.clock.monotonicMs();
    await follower.server.close();
    assert(simulation.clock.monotonicMs() - startedMs < limitMs);
    assertEquals([follower.lines, follower.status().state], [[], "stopped"]);
  });
}

testLayer(
  "ReplicatedStateMachine",
  "a stale read in a restore ends at its timeout, or at the stop",
  {},
  async (context) => {
    const follower = await restoringFollower(context, () => context.simulation.sleep(60_000));
    const reasonOf = async (timeoutMs) =>
      (await assertRejects(() => follower.server.read(null, { consistency: "stale", timeoutMs }), NotDoneError)).reason;
    const patient = reasonOf(5_000);
    assertEquals(await reasonOf(100), "notCaughtUp");
    await follower.server.close();
    assertEquals([await patient, await reasonOf(100)], ["stopped", "stopped"]);
  },
);
