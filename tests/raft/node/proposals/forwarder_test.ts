/** `forward: true` through the public calls of both layers, in virtual time. */
import { assert, assertEquals, assertGreater, assertGreaterOrEqual, assertLess, assertRejects } from "@std/assert";
import { NotDoneError } from "../../../../mod.ts";
import { frameHeaderBytes } from "../../../../raft/wire/frame.ts";
import { decodeMessage } from "../../../../raft/wire/message_codec.ts";
import { testLayer, testLayers } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { Cluster } from "../support/cluster.ts";
import { numbered, outcomeOf } from "../support/outcomes.ts";

/** Defines a test whose followers have their streams. */
function test(name, body, options = {}) {
  testLayers(`forward: ${name}`, { forward: true, ...options }, async (context) => {
    await context.simulation.sleep(200);
    await body({ ...context, follower: context.followers[0] });
  });
}

/** Records the messages that match, and gives them `verdict`. */
function intercept(simulation, matches, verdict = null) {
  const seen = [];
  simulation.network.intercept(({ role, bytes }) => {
    // Both messages are arrays of nine items, whose type takes three bytes.
    const item = bytes.subarray(frameHeaderBytes);
    if (role !== "peer" || item[0] !== 0x89 || item[1] !== 0x19) return null;
    const message = decodeMessage(item.slice());
    if (!matches(message)) return null;
    seen.push(message);
    return verdict;
  });
  return seen;
}

/** Holds the messages that match, until the returned function is called. */
function hold(simulation, matches) {
  const held = [];
  intercept(simulation, matches, { kind: "held", take: (deliver) => held.push(deliver) });
  return () => {
    simulation.network.intercept(null);
    assertGreater(held.length, 0);
    for (const deliver of held) deliver();
  };
}

const hasCommands = (message) => message.commands?.length > 0;
const hasAnswers = (message) => message.answers?.length > 0;
const isReply = (message) => message.type === "ForwardReply";
const addAll = (program, lines) => Promise.all(lines.map((line) => program.add(line)));

test("a follower resolves with its own result, without waiting for a heartbeat", async ({ simulation, follower }) => {
  const startMs = simulation.nowMs;
  for (const line of numbered(10)) {
    assertEquals(await follower.add(line, { timeoutMs: Infinity }), follower.node.appliedIndex);
    assertEquals(follower.lines.at(-1), line);
  }
  assertLess(simulation.nowMs - startMs, 200);
  const messages = intercept(simulation, () => true);
  await simulation.sleep(300);
  assertEquals(messages, [], "an idle follower does not poll");
});

test("concurrent commands share messages, up to their size", async ({ simulation, follower }) => {
  using _ = setThresholds({ "forward.messageBytes": 4 });
  const messages = intercept(simulation, hasCommands);
  await addAll(follower, numbered(10));
  assertEquals(messages.map(({ commands }) => commands.length), [4, 4, 2]);
  assertEquals(follower.lines, numbered(10));
});

for (const window of ["forward.windowCommands", "forward.windowBytes"]) {
  test(`commands beyond ${window} stay on the follower`, async ({ simulation, follower }) => {
    using _ = setThresholds({ [window]: 2 });
    const release = hold(simulation, isReply);
    const calls = numbered(3).map((line) => outcomeOf(follower.add(line, { timeoutMs: 500 })));
    assertEquals(await Promise.all(calls), ["unknown timeout", "unknown timeout", "notDone overloaded"]);
    release();
    await addAll(follower, ["a", "b", "c"]);
    assertEquals(follower.lines, ["0", "1", "a", "b", "c"]);
  });
}

test("a non-voter forwards until it is removed", async ({ cluster, leader }) => {
  const reader = await cluster.start("r1", { join: cluster.addresses });
  await cluster.client().add("r1", cluster.address("r1"), { voter: false });
  await reader.add("a");
  await cluster.client().remove("r1");
  assertEquals(await outcomeOf(reader.add("b", { timeoutMs: 500 })), "notDone notLeader");
  assertEquals(await leader.read(), ["a"]);
});

test("both nodes need the option", async ({ cluster, simulation, leader, followers }) => {
  const { id } = followers[0].options;
  assertEquals(await outcomeOf(followers[0].add("a")), "notDone notLeader");
  await cluster.stop(id);
  const follower = await cluster.start(id, { forward: true });
  await follower.read();
  assertEquals(await outcomeOf(follower.add("b", { timeoutMs: 100 })), "notDone timeout");
  const error = await assertRejects(() => follower.add("c", { timeoutMs: 2_000 }), NotDoneError);
  assertEquals([error.reason, error.leader], ["notLeader", leader.node.id]);
  const startMs = simulation.nowMs;
  assertEquals([await outcomeOf(follower.add("d")), simulation.nowMs], ["notDone notLeader", startMs]);
  assertEquals(await leader.read(), []);
}, { forward: false });

test("a leader has a full second to answer the first poll", async ({ cluster, simulation, followers }) => {
  const { id } = followers[0].options;
  await cluster.stop(id);
  const pollTimesMs = [];
  intercept(simulation, () => void pollTimesMs.push(simulation.nowMs));
  const follower = await cluster.start(id, { forward: true });
  assertEquals(await outcomeOf(follower.add("a")), "notDone notLeader");
  assertGreaterOrEqual(simulation.nowMs - pollTimesMs[0], 1_000);
}, { forward: false });

test("node.propose is not forwarded, and blocks nothing", async ({ leader, follower }) => {
  const proposal = new Promise((resolve) => follower.node.propose(new Uint8Array(1), resolve));
  await follower.add("a");
  assertEquals(await proposal, { kind: "refused", reason: "notLeader", leader: leader.node.id });
});

test("the leader's size limit applies", async ({ cluster, leader, followers }) => {
  const { id } = followers[0].options;
  await cluster.stop(id);
  const follower = await cluster.start(id, { maxCommandBytes: 1 });
  await follower.add("four");
  for (const node of [leader, follower]) assertEquals(await outcomeOf(node.add("five!")), "notDone tooLarge");
}, { maxCommandBytes: 4 });

slow(test)("the largest commands cross a slow link without an election", async (context) => {
  const { cluster, simulation, leader, followers: [follower, other] } = context;
  const { term } = cluster;
  cluster.kill(other.options.id);
  simulation.network.setLinkBandwidth(follower.options.id, leader.options.id, 1_000_000);
  const largest = "x".repeat(3 * 2 ** 20);
  await addAll(follower, ["y".repeat(250_000), largest, largest]);
  assertEquals([await outcomeOf(follower.add(`${largest}x`)), cluster.term], ["notDone tooLarge", term]);
}, { maxCommandBytes: 3 * 2 ** 20 });

for (const [what, matches, lines] of [["command", hasCommands, ["b"]], ["answer", hasAnswers, ["a", "b"]]]) {
  test(`a lost ${what} soon gives an unknown outcome, and nothing is resent`, async ({ simulation, follower }) => {
    intercept(simulation, matches, { kind: "drop" });
    assertEquals(await outcomeOf(follower.add("a", { timeoutMs: 300 })), "unknown noQuorum");
    simulation.network.intercept(null);
    await follower.add("b");
    assertEquals(follower.lines, lines);
  });
}

test("an answer that arrives after its entry was applied is no lost slot", async (context) => {
  const { cluster, simulation, follower } = context;
  const release = hold(simulation, isReply);
  const call = outcomeOf(follower.add("a"));
  await cluster.until("the entry", () => follower.lines.length === 1);
  release();
  await cluster.client().lead(follower.options.id);
  assertEquals(await call, "unknown noQuorum");
});

slow(test)("transfers of leadership fail no command, and keep each node's order", async ({ cluster, simulation }) => {
  const calls = [];
  for (let step = 0; step < 60; step++) {
    if (step % 20 === 5) {
      const successor = cluster.ids[(cluster.ids.indexOf(cluster.leader()) + 1) % 3];
      cluster.server(cluster.leader()).node.transferLeadership(cluster.server(successor).node.id);
    }
    for (const [id, program] of cluster.servers) calls.push(program.add(`${id} ${step}`));
    await simulation.sleep(2);
  }
  await Promise.all(calls);
  const lines = await cluster.server("n1").read();
  for (const id of cluster.ids) assertEquals(lines.filter((line) => line.startsWith(id)), numbered(60, `${id} `));
  assertEquals(cluster.term, 5);
});

for (const [whom, position] of [["the follower itself", 0], ["a third node", 1]]) {
  test(`a late refusal is not overtaken when ${whom} takes over`, async (context) => {
    const { cluster, simulation, leader, followers, follower } = context;
    const release = hold(simulation, ({ to }) => to === leader.node.id);
    const first = follower.add("a");
    await cluster.client().lead(followers[position].options.id);
    const second = follower.add("b");
    await simulation.sleep(50);
    release();
    await Promise.all([first, second]);
    assertEquals(follower.lines, ["a", "b"]);
  });
}

test("when the leader dies, only the commands in transit are in doubt", async (context) => {
  const { cluster, simulation, leader, follower } = context;
  cluster.kill(leader.options.id);
  const inTransit = outcomeOf(follower.add("a"));
  await simulation.sleep(10);
  await follower.add("b");
  assertEquals([await inTransit, follower.lines], ["unknown noQuorum", ["b"]]);
});

test("a command waits while the link to the leader is down", async ({ simulation, leader, follower }) => {
  simulation.network.block(follower.options.id, leader.options.id, "reset");
  await simulation.sleep(60);
  const call = follower.add("a");
  await simulation.sleep(60);
  simulation.network.heal();
  await call;
});

test("commands that never left are not done", async ({ simulation, follower }) => {
  simulation.network.disconnect(follower.options.id);
  await simulation.sleep(200);
  const controller = new AbortController();
  const aborted = outcomeOf(follower.add("a", { signal: controller.signal }));
  const patient = follower.add("b");
  assertEquals(await outcomeOf(follower.add("c", { timeoutMs: 600 })), "notDone notLeader");
  controller.abort();
  simulation.network.reconnect(follower.options.id);
  await patient;
  assertEquals([await aborted, follower.lines], ["notDone aborted", ["b"]]);
});

test("commands in transit are unknown after an abort or a stop", async ({ simulation, follower }) => {
  hold(simulation, isReply);
  const controller = new AbortController();
  const calls = [follower.add("a", { signal: controller.signal }), follower.add("b")].map(outcomeOf);
  await simulation.sleep(10);
  controller.abort();
  await follower.server.close();
  assertEquals(await Promise.all(calls), ["unknown aborted", "unknown stopped"]);
});

test("close() waits for a command in transit", async ({ simulation, follower }) => {
  const call = follower.add("a");
  await simulation.sleep(0);
  await follower.server.close();
  await call;
});

Deno.test("forward: a custom transport is rejected", async () => {
  await assertRejects(() => Cluster.start(1, { forward: true }), TypeError, "a custom transport cannot forward");
});

Deno.test("forward: the node of a service ignores the option", async () => {
  await using cluster = await Cluster.start(2, { forward: true, isService: true });
  const [follower] = cluster.others(await cluster.elect());
  assertEquals(await outcomeOf(cluster.outcome(follower.replica.submit("a"))), "notDone notLeader");
});

for (const seed of [1, 2, 3]) {
  const name = `forward: outcomes are true when frames are lost, delayed and repeated, seed ${seed}`;
  slow(testLayer)("RaftServer", name, { seed, forward: true }, async ({ cluster, simulation }) => {
    const faults = { drop: 0.05, duplicate: 0.3, delay: { probability: 0.1, minMs: 0, spreadMs: 200 } };
    simulation.network.setFaults({ request: faults, reply: faults });
    const calls = [];
    for (let step = 0; step < 200; step++) {
      const successor = cluster.server(cluster.ids[step % 3]).node.id;
      for (const [id, program] of cluster.servers) {
        if (step % 25 === 0) program.node.transferLeadership(successor);
        const line = `${id} ${step}`;
        calls.push(outcomeOf(program.add(line)).then((outcome) => ({ id, line, outcome })));
      }
      await simulation.sleep(20);
    }
    const results = await Promise.all(calls);
    const lines = await cluster.server("n1").read();
    assertEquals(new Set(lines).size, lines.length);
    for (const { line, outcome } of results) assert(!outcome.startsWith("notDone") || !lines.includes(line), line);
    for (const node of cluster.ids) {
      const done = results.filter(({ id, outcome }) => id === node && outcome === "done").map(({ line }) => line);
      assertEquals(lines.filter((line) => done.includes(line)), done);
      assertGreater(done.length, 80);
    }
  });
}

test("a transfer of leadership fails no command of a member 600 ms away", async (context) => {
  const { cluster, simulation, leader, followers: [{ options: { id } }, successor] } = context;
  await cluster.stop(id);
  for (const { options } of [leader, successor]) {
    simulation.network.setLinkLatency(id, options.id, { minMs: 300, maxMs: 300 });
    simulation.network.setLinkLatency(options.id, id, { minMs: 300, maxMs: 300 });
  }
  const distant = await cluster.start(id);
  await distant.add("a");
  leader.node.transferLeadership(successor.node.id);
  await Promise.all(numbered(10).map((line, at) => simulation.sleep(50 * at).then(() => distant.add(line))));
  assertEquals(distant.lines, ["a", ...numbered(10)]);
});
