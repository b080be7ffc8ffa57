/** Backpressure from a slow `apply`, on both layers, in virtual time. */
import { assertEquals, assertGreater, assertLess } from "@std/assert";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { frameHeaderBytes } from "../../../../raft/wire/frame.ts";
import { snapshotLine, testLayer, testLayers } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";
import { numbered, outcomeOf } from "../support/outcomes.ts";

/** A command that begins with "20ms" takes that long. */
function beforeApply(line, { options }) {
  if (line.includes("ms")) return sleep(options.platform.clock, parseInt(line));
}

const defaults = { beforeApply, size: 1, timeoutMs: 2_000 };
const test = (name, options, body) => testLayers(`backpressure: ${name}`, { ...defaults, ...options }, body);
const addAll = (program, lines, options) => Promise.all(lines.map((line) => program.add(line, options)));

/** Offers commands of 20 ms. Checks that each is done or refused, and that exactly the former are applied. */
async function offer(simulation, programs, count, gapMs) {
  const calls = [];
  for (const [number, line] of numbered(count, "20ms ").entries()) {
    const startMs = simulation.nowMs;
    const call = outcomeOf(programs[number % programs.length].add(line));
    calls.push(call.then((outcome) => ({ line, outcome, tookMs: simulation.nowMs - startMs })));
    if (gapMs > 0) await simulation.sleep(gapMs);
  }
  const groups = Object.groupBy(await Promise.all(calls), ({ outcome }) => outcome);
  const { done, "notDone overloaded": refused = [], ...others } = groups;
  assertEquals(Object.keys(others), []);
  assertEquals((await programs[0].read()).toSorted(), done.map(({ line }) => line).toSorted());
  return { done: done.length, refusalMs: refused.map(({ tookMs }) => tookMs).toSorted((a, b) => a - b) };
}

test("a cold machine takes what it can of a burst, and soon refuses the rest", {}, async ({ simulation, leader }) => {
  const { done, refusalMs } = await offer(simulation, [leader], 300, 0);
  assertGreater(done, 80);
  assertLess(refusalMs[200], 500);
});

for (const load of [1.5, 4]) {
  for (const size of [1, 3]) {
    slow(test)(
      `${size} node(s) keep their capacity at ${load} times the load`,
      { size, forward: true },
      async (context) => {
        const { simulation, leader, followers } = context;
        const startMs = simulation.nowMs;
        const { done, refusalMs } = await offer(simulation, [leader, ...followers], 400 * load, 20 / load);
        assertGreater(done * 20, 0.9 * (simulation.nowMs - startMs));
        assertLess(refusalMs[refusalMs.length >> 1], 100);
      },
    );
  }
}

slow(test)("a follower with a slower machine than its leader's refuses the excess itself", {
  size: 2,
  forward: true,
  beforeApply: (line, program) => program.status().role === "leader" ? undefined : beforeApply(line, program),
}, async ({ simulation, followers }) => {
  assertGreater((await offer(simulation, followers, 150, 0)).done, 75);
});

testLayer("ReplicatedStateMachine", "backpressure: submitWith is held too", defaults, async ({ leader }) => {
  const submit = (line) => new Promise((resolve) => leader.server.submitWith(new TextEncoder().encode(line), resolve));
  const outcomes = await Promise.all(numbered(150, "20ms ").map(submit));
  assertEquals([...new Set(outcomes.map(({ kind, reason }) => reason ?? kind))], ["done", "overloaded"]);
});

test("a burst that fits into its timeout is not refused", {}, async ({ leader }) => {
  await addAll(leader, numbered(80, "20ms "));
});

test("one slow command refuses nothing", {}, async ({ leader }) => {
  await addAll(leader, ["1500ms", ...numbered(300)]);
});

test("an overload that has ended refuses nothing", {}, async ({ simulation, leader }) => {
  await offer(simulation, [leader], 150, 0);
  await addAll(leader, ["100ms", ...numbered(300)]);
});

test("an idle machine takes a command with any timeout", {}, async ({ leader }) => {
  await addAll(leader, numbered(8, "200ms "));
  await leader.add("a", { timeoutMs: 20 });
});

test("a short backlog is no overload, even for a timeout of 0", {}, async ({ leader }) => {
  await leader.add("1ms");
  await addAll(leader, numbered(20), { timeoutMs: 0 });
});

test(
  "a follower counts the commands whose entries are still on their way",
  { size: 3, forward: true },
  async (context) => {
    const { simulation, leader, followers: [follower] } = context;
    await follower.add("first");
    const isAppendEntries = (frame) => frame[frameHeaderBytes + 1] === 5;
    simulation.network.intercept(({ to, bytes }) =>
      to === follower.options.id && isAppendEntries(bytes) ? { kind: "drop" } : null
    );
    const calls = addAll(follower, numbered(100));
    await simulation.sleep(100);
    // A cold follower sends 32 commands for each second of three quarters of the timeout.
    assertEquals(leader.lines.length, 1 + 48);
    simulation.network.intercept(null);
    await calls;
  },
);

test("a restore and a replay refuse nothing", {
  afterChunk: ({ options }) => sleep(options.platform.clock, 500),
}, async ({ cluster, leader }) => {
  await addAll(leader, [snapshotLine, ...numbered(60, "20ms ")]);
  await cluster.stop("n1");
  await addAll(await cluster.start("n1"), numbered(20, "20ms new "));
});

slow(test)("a long route refuses nothing below capacity", { size: 2 }, async ({ simulation, leader }) => {
  simulation.network.setLinkLatency("n1", "n2", { minMs: 120, maxMs: 120 });
  simulation.network.setLinkLatency("n2", "n1", { minMs: 120, maxMs: 120 });
  assertEquals((await offer(simulation, [leader], 200, 23)).done, 200);
});

test("commands with a long timeout do not starve reads", {}, async ({ simulation, leader }) => {
  const calls = addAll(leader, numbered(200, "20ms "), { timeoutMs: Infinity });
  await simulation.sleep(500);
  await leader.read();
  await calls;
});

test("a held command obeys its timeout and its signal, and is then not done", {}, async ({ simulation, leader }) => {
  const lines = ["1000ms", ...numbered(40)];
  const calls = addAll(leader, lines);
  const controller = new AbortController();
  const aborted = outcomeOf(leader.add("a", { signal: controller.signal }));
  const startMs = simulation.nowMs;
  assertEquals(await outcomeOf(leader.add("b", { timeoutMs: 500 })), "notDone overloaded");
  assertLess(simulation.nowMs - startMs, 500);
  controller.abort();
  await calls;
  assertEquals([await aborted, await leader.read()], ["notDone aborted", lines]);
});

slow(testLayer)(
  "ReplicatedStateMachine",
  "backpressure: the queue holds 64 MiB",
  defaults,
  async ({ simulation, leader }) => {
    void outcomeOf(leader.add("1500ms"));
    await simulation.sleep(500);
    void numbered(40).map((line) => outcomeOf(leader.add(line)));
    await simulation.sleep(1);
    const mebibyte = new Uint8Array(2 ** 20);
    const reasons = [];
    for (let count = 0; count < 66; count++) leader.server.submitWith(mebibyte, ({ reason }) => reasons.push(reason));
    await simulation.sleep(50);
    assertEquals(reasons, ["overloaded", "overloaded"]);
    await leader.node.stop();
  },
);

slow(test)("a burst on a cold, fast machine costs one more round trip", { size: 2 }, async ({ simulation, leader }) => {
  simulation.network.setLinkLatency("n1", "n2", { minMs: 100, maxMs: 100 });
  simulation.network.setLinkLatency("n2", "n1", { minMs: 100, maxMs: 100 });
  await simulation.sleep(500);
  await addAll(leader, numbered(400), { timeoutMs: 500 });
});

test("a leader that closes completes the commands that it holds", { size: 2 }, async ({ simulation, leader }) => {
  const calls = addAll(leader, numbered(100, "1ms "));
  await simulation.sleep(1);
  await Promise.all([calls, leader.server.close()]);
});

test("a long queue does not keep a leader from closing", {}, async ({ simulation, leader }) => {
  const calls = numbered(80, "20ms ").map((line) => outcomeOf(leader.add(line)));
  await simulation.sleep(1);
  const startMs = simulation.nowMs;
  await leader.server.close();
  assertLess(simulation.nowMs - startMs, 500);
  assertEquals(await calls.at(-1), "notDone stopped");
});

test("a slow phase that is short beside the timeout refuses nothing", { timeoutMs: 10_000 }, async ({ leader }) => {
  await addAll(leader, [...numbered(10, "100ms "), ...numbered(500)]);
});

for (const migrations of [["4000ms"], ["4000ms", "4000ms", "4000ms"]]) {
  slow(test)(`${migrations.length} slow command(s) throttle nothing afterwards`, { size: 2 }, async (context) => {
    const { simulation, leader } = context;
    simulation.network.setLinkLatency("n1", "n2", { minMs: 15, maxMs: 15 });
    simulation.network.setLinkLatency("n2", "n1", { minMs: 15, maxMs: 15 });
    for (const line of migrations) await leader.add(line, { timeoutMs: 10_000 });
    const calls = [];
    for (const line of numbered(200)) {
      calls.push(outcomeOf(leader.add(line, { timeoutMs: 400 })));
      await simulation.sleep(5);
    }
    assertEquals(new Set(await Promise.all(calls)), new Set(["done"]));
  });
}

for (const caller of ["its own", "a follower's"]) {
  slow(test)(`a leader that closes leaves none of ${caller} queued commands unknown`, {
    size: 3,
    forward: true,
    timeoutMs: 10_000,
  }, async ({ simulation, leader, followers }) => {
    const program = caller === "its own" ? leader : followers[0];
    const calls = numbered(500, "20ms ").map((line) => outcomeOf(program.add(line)));
    await simulation.sleep(1_000);
    const { log } = leader.node.readableState;
    const backlog = program === leader ? log.last.index - log.lastApplied : 0;
    await leader.server.close();
    const unknown = (await Promise.all(calls)).filter((outcome) => outcome.startsWith("unknown"));
    assertLess(unknown.length, backlog + 1);
  });
}

slow(test)("a forwarding leader that closes at the start of a burst does not lengthen its backlog", {
  size: 3,
  forward: true,
  timeoutMs: 10_000,
}, async ({ leader }) => {
  const calls = numbered(700, "10ms ").map((line) => outcomeOf(leader.add(line)));
  await calls[0];
  const { log } = leader.node.readableState;
  const backlog = log.last.index - log.lastApplied;
  await leader.server.close();
  const unknown = (await Promise.all(calls)).filter((outcome) => outcome.startsWith("unknown"));
  assertLess(unknown.length, backlog);
});
