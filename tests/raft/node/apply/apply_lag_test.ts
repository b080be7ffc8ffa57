/** Followers whose machines are slower than their leader's, on both layers, in virtual time. */
import { assertEquals, assertGreater, assertLess } from "@std/assert";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { testLayers } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";
import { numbered, outcomeOf } from "../support/outcomes.ts";

/** The maximum lag is 1.6 s. */
const defaults = { size: 3, timeoutMs: 2_000 };
const test = (name, options, body) => slow(testLayers)(`lag: ${name}`, { ...defaults, ...options }, body);

/** Sets the time that `apply` takes on the leader and on each follower. */
function setPaces({ leader, followers }, ...paces) {
  for (const [at, { options }] of [leader, ...followers].entries()) {
    options.beforeApply = () => sleep(options.platform.clock, paces[at]);
  }
}

/** Keeps four commands in flight, none of which may fail. Returns the number of commands a second. */
async function load({ simulation, leader }, seconds) {
  const endMs = simulation.nowMs + 1000 * seconds;
  const before = leader.lines.length;
  await Promise.all(
    numbered(4).map(async (line) => {
      while (simulation.nowMs < endMs) await leader.add(line);
    }),
  );
  return (leader.lines.length - before) / seconds;
}

const entriesBehind = ({ leader, followers }) => leader.lines.length - followers[0].lines.length;

test("a leader goes at the pace of a majority", {}, async (context) => {
  setPaces(context, 25, 50, 50);
  assertGreater(await load(context, 10), 20);
  assertLess(entriesBehind(context), 35);
  await context.followers[0].read();
});

test("a slow command now and then does not lift the limit", { timeoutMs: 4_000 }, async (context) => {
  setPaces(context, 10, 0, 0);
  for (const { options, lines } of context.followers) {
    options.beforeApply = () => sleep(options.platform.clock, lines.length % 40 === 39 ? 1_000 : 50);
  }
  await load(context, 15);
  assertLess(entriesBehind(context), 60);
});

test("a lag beyond the limit shrinks without an outage", {}, async (context) => {
  setPaces(context, 0, 50, 50);
  await Promise.all(numbered(300).map((line) => context.leader.add(line)));
  await context.simulation.sleep(500);
  assertGreater(await load(context, 10), 14);
  assertLess(entriesBehind(context), 255);
});

for (const [name, paces] of [["one slow follower", [25, 100]], ["stuck followers", [1e6, 1e6]]]) {
  test(`a leader does not wait for ${name}`, {}, async (context) => {
    setPaces(context, 25, ...paces);
    assertGreater(await load(context, 7), 39);
  });
}

test("the limit of a follower ends when it is down", {}, async (context) => {
  setPaces(context, 25, 50, 50);
  await load(context, 4);
  context.cluster.kill(context.followers[0].options.id);
  await load(context, 5);
  assertGreater(await load(context, 2), 39);
});

test("a new leader that is far behind lets another voter lead", { forward: true }, async (context) => {
  const { cluster, leader, followers: [behind, current] } = context;
  setPaces(context, 0, 100, 0);
  await Promise.all(numbered(300).map((line) => leader.add(line)));
  await context.simulation.sleep(500);
  leader.node.transferLeadership(behind.options.id);
  await cluster.until("the transfer", () => behind.status().role === "leader");
  cluster.kill(leader.options.id);
  await current.add("a");
});

test("the excess of forwarded commands is refused, and none is unknown", { forward: true }, async (context) => {
  setPaces(context, 5, 50, 50);
  await load(context, 1);
  const calls = [];
  for (const [at, line] of numbered(300).entries()) {
    calls.push(outcomeOf([context.leader, ...context.followers][at % 3].add(line)));
    await context.simulation.sleep(20);
  }
  assertEquals(new Set(await Promise.all(calls)), new Set(["done", "notDone overloaded"]));
});

test("a lasting lag is logged once, and so is its end", { size: 2 }, async (context) => {
  const { cluster, simulation, leader, followers: [{ options: { id } }] } = context;
  const events = [];
  cluster.kill(id);
  const follower = await cluster.start(id, { onEvent: ({ event }) => event.startsWith("apply") && events.push(event) });
  setPaces({ leader, followers: [follower] }, 0, 500);
  for (const [count, expected] of [[10, []], [30, ["applyLagging", "applyCaughtUp"]]]) {
    await Promise.all(numbered(count).map((line) => leader.add(line)));
    await simulation.sleep(500 * count + 1_000);
    assertEquals(events, expected);
  }
});
