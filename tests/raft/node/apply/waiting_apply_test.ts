/** An `apply` that returns a promise, on both layers. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { NotDoneError, UnknownOutcomeError } from "../../../../mod.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { whyNotReady } from "../../../../raft/server/health.ts";
import { snapshotLine, testLayer, testLayers } from "../../../support/layers.ts";

const slowly = (_line, program) => sleep(program.options.platform.clock, 10);
const numbers = (count) => Array.from({ length: count }, (_, at) => `${at}`);

/** Makes the line "held" wait on one node, until the returned promise is settled. */
function hold(program) {
  const gate = Promise.withResolvers();
  program.options.beforeApply = (line) => line === "held" ? gate.promise : undefined;
  return gate;
}

testLayers("a snapshot contains its last command", { size: 1, beforeApply: slowly }, async ({ cluster, leader }) => {
  const lines = ["a", snapshotLine, "b"];
  const [, index] = await Promise.all(lines.map((line) => leader.add(line)));
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index === index);
  cluster.kill("n1");
  const restarted = await cluster.start("n1");
  assertEquals([await restarted.read(), restarted.calls], [lines, ["restore", "apply b"]]);
});

testLayers("commands and reads wait for apply, and heartbeats do not", {}, async ({ cluster, leader }) => {
  const before = await leader.add("a");
  const { term } = cluster;
  const gate = hold(leader);
  const added = [leader.add("held"), leader.add("b")];
  await cluster.until("the apply", () => leader.calls.includes("apply held"));
  const { reason } = await assertRejects(() => leader.read({ timeoutMs: 3_000 }), NotDoneError);
  assertEquals([reason, leader.calls.at(-1), cluster.term], ["timeout", "apply held", term]);
  assertEquals([leader.node.appliedIndex, leader.status().lastApplied], [before, before]);
  gate.resolve();
  assertEquals(await Promise.all(added), [before + 1, before + 2]);
  assertEquals([leader.status().lastApplied, leader.lines], [before + 2, ["a", "held", "b"]]);
});

testLayers(
  "a read runs between two commands of a backlog",
  { size: 1, beforeApply: slowly },
  async ({ cluster, leader }) => {
    const added = numbers(5).map((line) => leader.add(line));
    await cluster.until("a backlog", () => leader.calls.length > 0);
    const read = leader.read();
    added.push(...numbers(5).map((line) => leader.add(line)));
    assertEquals([await read, leader.calls.length], [numbers(5), 5]);
    await Promise.all(added);
  },
);

testLayers("a rejection stops the node, and loses nothing", { size: 1 }, async ({ cluster, leader }) => {
  leader.options.beforeApply = () => Promise.reject(new Error("no database"));
  const { cause } = await assertRejects(() => leader.add("a"), UnknownOutcomeError);
  assertStringIncludes(cause.message, "Cannot apply the command at index");
  assertEquals([cause.cause.message, leader.status().state], ["no database", "failed"]);
  cluster.kill("n1");
  assertEquals(await (await cluster.start("n1")).read(), ["a"]);
});

testLayers("a stuck apply is reported until it settles", { size: 1 }, async ({ cluster, simulation }) => {
  const events = [];
  cluster.kill("n1");
  const node = await cluster.start("n1", { onEvent: ({ event }) => event.startsWith("apply") && events.push(event) });
  node.options.beforeApply = () => simulation.sleep(4_000);
  await node.add("slow");
  assertEquals(events, []);
  const gate = hold(node);
  const added = node.add("held", { timeoutMs: 60_000 });
  await cluster.until("a long wait", () => node.status().applyingMs > 7_000);
  assertStringIncludes(whyNotReady(node.node), "the state machine hangs");
  gate.resolve();
  await added;
  assertEquals([events, node.status().applyingMs], [["applyStuck", "applyContinued"], 0]);
});

testLayers("a stuck leader lets a healthy voter lead", {}, async ({ cluster, leader }) => {
  const gate = hold(leader);
  const added = leader.add("held");
  await cluster.until("another leader", () => ![null, leader.options.id].includes(cluster.leader()));
  await cluster.server(cluster.leader()).add("b");
  gate.resolve();
  await added;
});

testLayers("one long command on all nodes causes no election", {}, async ({ cluster, leader, simulation }) => {
  const { term } = cluster;
  for (const { options } of cluster.servers.values()) options.beforeApply = () => simulation.sleep(7_000);
  await leader.add("a");
  assertEquals(cluster.term, term);
});

for (const late of ["resolve", "reject"]) {
  testLayers(`close() leaves a stuck apply, and a late ${late} does nothing`, { size: 1 }, async (context) => {
    const { cluster, leader, simulation } = context;
    const gate = hold(leader);
    const added = Promise.allSettled([leader.add("held"), leader.add("b")]);
    await cluster.until("the apply", () => leader.calls.length > 0);
    const startedMs = simulation.clock.monotonicMs();
    await leader.server.close();
    assert(simulation.clock.monotonicMs() - startedMs < 1_500);
    assertEquals((await added).map(({ reason }) => reason.reason), ["stopped", "stopped"]);
    gate[late](new Error("late"));
    await simulation.sleep(100);
    assertEquals([leader.calls, leader.status().state, leader.status().applyingMs], [["apply held"], "stopped", 0]);
  });
}

testLayers("close() lets a short apply finish", { size: 1 }, async ({ cluster, leader, simulation }) => {
  leader.options.beforeApply = () => simulation.sleep(800);
  leader.add("a").catch(() => {});
  await cluster.until("the apply", () => leader.calls.length > 0);
  await leader.server.close();
  assertEquals(leader.lines, ["a"]);
});

testLayers("the leader's snapshot waits for a running apply", {}, async (context) => {
  const { cluster, leader, simulation, followers: [follower] } = context;
  const gate = hold(follower);
  await Promise.all([leader.add("held"), leader.add("a")]);
  await cluster.until("the apply", () => follower.calls.length > 0);
  simulation.network.disconnect(follower.options.id, "reset");
  await simulation.sleep(2_000);
  const index = await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index === index);
  await leader.add("b");
  simulation.network.reconnect(follower.options.id);
  await cluster.until("the transfer", () => follower.status().isRestoring && follower.status().commitIndex > index);
  assertEquals(follower.calls, ["apply held"]);
  gate.resolve();
  assertEquals([await follower.read(), follower.calls], [leader.lines, ["apply held", "restore", "apply b"]]);
});

testLayer("RaftServer", "apply can await its own snapshot", { size: 1 }, async ({ cluster, leader, simulation }) => {
  const index = await leader.add("a") + 1;
  leader.options.beforeApply = async () => {
    await simulation.sleep(10);
    await leader.server.snapshot(index, new TextEncoder().encode('["a","b"]'));
    await simulation.sleep(10);
  };
  await leader.add("b");
  await cluster.until("a shorter log", () => leader.status().snapshot.last.index === index);
});

testLayer(
  "ReplicatedStateMachine",
  "a stale read waits for apply, within its timeout",
  { size: 1 },
  async (context) => {
    const { cluster, leader } = context;
    const read = (timeoutMs) => leader.server.read(null, { consistency: "stale", timeoutMs });
    const gate = hold(leader);
    const added = leader.add("held");
    await cluster.until("the apply", () => leader.calls.length > 0);
    const patient = read(5_000);
    assertEquals((await assertRejects(() => read(100), NotDoneError)).reason, "timeout");
    gate.resolve();
    assertEquals(await patient, ["held"]);
    await added;
  },
);
