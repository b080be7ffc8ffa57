/**
 * A node whose event loop is starved blames neither its peers nor its disk, and still notices their real failures.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { NodeEvent } from "../../../../raft/mod.ts";
import { defaultTiming } from "../../../../raft/node/contracts/timing.ts";
import { PollCheck } from "../../../../raft/node/leadership/poll_check.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { simulatedTests, startKvCluster } from "../../../support/simulate.ts";
import type { KvCluster } from "../../../support/simulated_cluster.ts";
import { throttleDisk } from "../../../support/throttled_disk.ts";
import { slow } from "../../../support/slow.ts";

/** A check on a runtime that polls only when the test says so. */
function scripted() {
  const calls: (() => void)[] = [];
  const poller = { hastened: 0, afterPoll: (done: () => void) => calls.push(done), hasten: () => poller.hastened++ };
  const check = new PollCheck({ timing: defaultTiming, clock: new ManualClock(), poller });
  const pausedAmong = (ticks: number, { silentTicks = 5, writeMs = 0 } = {}) =>
    Array.from({ length: ticks }).filter(() => check.tick(silentTicks, writeMs)).length;
  return { check, calls, poller, pausedAmong };
}

Deno.test("poll check: there is none before half an election timeout, and then one in each quarter", () => {
  const { calls, pausedAmong } = scripted();
  assertEquals([pausedAmong(100, { silentTicks: 4, writeMs: 149 }), calls.length], [0, 0]);
  const counts = Array.from({ length: 7 }, () => {
    assertEquals(pausedAmong(1), 0);
    calls.at(-1)!();
    return calls.length;
  });
  assertEquals(counts, [1, 1, 1, 2, 2, 2, 3]);
});

Deno.test("poll check: one that never returns delays each silence by 16 election timeouts", () => {
  const { calls, pausedAmong } = scripted();
  assertEquals(pausedAmong(1_000), 16 * 12);
  assertEquals(calls.length, 1);
  assertEquals(pausedAmong(1, { silentTicks: 0 }), 0);
  assertEquals(pausedAmong(2), 1);
  calls[0]!();
  assertEquals(pausedAmong(1_000), 16 * 12 - 1, "the end of an earlier check proves nothing about this one");
});

Deno.test("poll check: starvation takes five wake-ups, however many ticks they run, and hastens the poll once", () => {
  const { check, poller, pausedAmong } = scripted();
  const after = (wakeUps: number) => {
    for (let count = 0; count < wakeUps; count++) check.woke();
    return [check.starvedAtMs !== undefined, poller.hastened];
  };
  assertEquals(after(10), [false, 0]);
  pausedAmong(20);
  assertEquals([after(4), after(1), after(10)], [[false, 0], [true, 1], [true, 1]]);
});

Deno.test("poll check: a late write causes one, but pauses no timeout", () => {
  const { calls, pausedAmong } = scripted();
  assertEquals([pausedAmong(6, { silentTicks: 0, writeMs: 150 }), calls.length], [0, 1]);
});

interface World {
  readonly cluster: KvCluster;
  readonly simulation: Simulation;
  readonly leader: string;
  readonly followers: string[];
  /** Starves the nodes about as slices of 10 ms do. Their polls drift against each other. */
  starve(ids: readonly string[]): void;
  eventsOf(name: NodeEvent["event"]): NodeEvent[];
}

const test = simulatedTests({
  topic: "starved event loop",
  async start(simulation): Promise<World> {
    const events: NodeEvent[] = [];
    const cluster = await startKvCluster(simulation, { onEvent: (event) => events.push(event) });
    await cluster.client().put("key", "old");
    await cluster.until("all nodes to follow", () => cluster.ids.every((id) => cluster.server(id).status().leader));
    const leader = cluster.leader()!;
    return {
      cluster,
      simulation,
      leader,
      followers: cluster.ids.filter((id) => id !== leader),
      starve: (ids) => ids.forEach((id, at) => simulation.process(id).starve(610 + 17 * at)),
      eventsOf: (name) => events.filter(({ event }) => event === name),
    };
  },
});

for (const who of ["the leader", "both followers", "all nodes"] as const) {
  slow(test)(`on ${who}, it costs no election and no put, and is reported until it ends`, async (world) => {
    const { cluster, simulation, leader, followers, starve, eventsOf } = world;
    const ids = { "the leader": [leader], "both followers": followers, "all nodes": cluster.ids }[who];
    const { term } = cluster;
    const clerk = cluster.client();
    starve(ids);
    while (simulation.nowMs < 15_000) await clerk.put("key", "value");
    assertEquals([cluster.leader(), cluster.term], [leader, term]);
    assertEquals(eventsOf("eventLoopStarved").map(({ node }) => node).sort(), ids);
    assertMatch(eventsOf("eventLoopStarved")[0]!.message, /DENO_TOKIO_EVENT_INTERVAL=1.*setTimeout/);

    const isReported = () => ids.some((id) => JSON.stringify(cluster.server(id).status()).includes("is starved"));
    assert(isReported());
    for (const id of ids) simulation.process(id).starve(0);
    await cluster.until("the warning to end", () => !isReported(), 16_000);
  });
}

slow(test)("a leader that loses power is still replaced", async ({ cluster, leader, starve }) => {
  starve(cluster.ids);
  cluster.kill(leader, "power");
  await cluster.until("a new leader", () => cluster.leader() !== null, 10_000);
  await cluster.client("client", { timeoutMs: 20_000 }).put("key", "new");
});

test("a leader that is cut off serves no lease read, although it steps down late", async (world) => {
  const { cluster, simulation, leader, followers } = world;
  const reader = cluster.client("reader", {}, [cluster.address(leader)]);
  await reader.get("key", { consistency: "lease" });
  await reader.get("key", { consistency: "lease" });
  simulation.process(leader).starve(3_000);
  for (const id of followers) {
    simulation.network.block(id, leader);
    simulation.network.block(leader, id);
  }
  await cluster.client("writer", {}, followers.map((id) => cluster.address(id))).put("key", "new");
  assertEquals(cluster.server(leader).status().role, "leader");
  simulation.process(leader).starve(0);
  assertEquals(await reader.get("key", { consistency: "lease" }), "new");
});

for (
  const [isStarved, syncMs, isBlamed] of [[false, 3_000, true], [true, 3_000, false], [true, 8_000, true]] as const
) {
  const name = `a write of ${syncMs} ms ${isStarved ? "with" : "without"} it is ${
    isBlamed ? "the" : "not the"
  } disk's fault`;
  slow(test)(name, async ({ cluster, simulation, leader, starve, eventsOf }) => {
    if (isStarved) starve([leader]);
    throttleDisk(simulation.process(leader).disk, () => syncMs);
    await cluster.client("client", { timeoutMs: 30_000 }).put("key", "new");
    await simulation.sleep(10_000);
    assertEquals([cluster.leader() !== leader, eventsOf("diskSlow").length > 0], [isBlamed, isBlamed]);
    assertEquals(eventsOf("eventLoopStarved").length > 0, isStarved);
  });
}

test("neither a pause nor a lost majority is reported as one", async (world) => {
  const { cluster, simulation, leader, followers, eventsOf } = world;
  for (const id of followers) cluster.kill(id, "power");
  await simulation.sleep(200);
  simulation.process(leader).pause();
  await simulation.sleep(3_000);
  simulation.process(leader).resume();
  await simulation.sleep(6_000);
  assertEquals([cluster.leader(), eventsOf("eventLoopStarved")], [null, []]);
});
