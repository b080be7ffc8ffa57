/**
 * Tests of cluster time when clocks are wrong. Leases must expire on time, neither immediately nor a day late.
 */
import { assert, assertAlmostEquals, assertEquals, assertMatch } from "@std/assert";
import type { Clerk, NodeEvent } from "../../../mod.ts";
import { ClusterClock } from "../../../raft/members/clocks.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { simulate } from "../../support/simulate.ts";

const dayMs = 24 * 3_600_000;

Deno.test("cluster clock: a clock that is far from the majority's time is clamped", () => {
  const clock = new ManualClock();
  const trueMs = (): number => clock.wallMs() - clock.wallOffsetMs;
  const clusterClock = new ClusterClock(clock, trueMs);
  assertEquals(clusterClock.wallMs(), trueMs());
  clock.wallOffsetMs = 400;
  assertEquals(clusterClock.wallMs(), trueMs() + 400);
  clock.wallOffsetMs = dayMs;
  assertEquals(clusterClock.wallMs(), trueMs() + 1_000);
  assertEquals(clusterClock.aheadMs(), 0);
});

Deno.test("cluster clock: never goes backwards, and does not stand still while cluster time is ahead of the wall clock", async () => {
  const clock = new ManualClock();
  const clusterClock = new ClusterClock(clock, () => clock.wallMs());
  clock.wallOffsetMs = dayMs;
  const aheadMs = clusterClock.wallMs();
  clock.wallOffsetMs = 0;
  await clock.advance(10_000);
  assertEquals(clusterClock.wallMs(), aheadMs + 9_000);
  assertEquals(clusterClock.aheadMs(), dayMs - 1_000);
  // Another node, whose clock was never wrong, learns the cluster time, which is a day ahead.
  const other = new ClusterClock(clock, () => clock.wallMs());
  other.wallMs();
  other.follow(aheadMs);
  await clock.advance(20_000);
  assertEquals(other.wallMs(), aheadMs + 18_000);
});

Deno.test("cluster clock: nearly every call reads only the wall clock, not the monotonic clock", () => {
  const clock = new ManualClock();
  let monotonicReads = 0;
  const clusterClock = new ClusterClock({
    wallMs: () => clock.wallMs(),
    monotonicMs: () => monotonicReads++,
    after: () => ({ cancel: () => {} }),
  }, () => clock.wallMs());
  for (let call = 0; call < 1_000; call++) clusterClock.wallMs();
  assertEquals(monotonicReads, 1);
});

/** The test's controls for the clocks. */
interface World {
  readonly simulation: Simulation;
  /** Shifts the clocks of all machines, or only the leader's. */
  readonly setClocks: (byMs: number, who?: "leader") => void;
  /** The clock events of the servers, each prefixed with the server's name. */
  readonly events: readonly string[];
}

/** Runs a test against three servers and a client. */
async function withCluster(run: (clerk: Clerk, world: World) => Promise<void>): Promise<void> {
  const events: string[] = [];
  const onEvent = ({ node, event }: NodeEvent): void => void (/^cl/.test(event) && events.push(`${node} ${event}`));
  await simulate({ seed: 11, onEvent }, async (cluster, simulation) => {
    const clerk = cluster.client();
    await clerk.put("a", "b");
    await run(clerk, {
      simulation,
      events,
      setClocks(byMs, who) {
        for (const [id, server] of cluster.servers) {
          if (who === undefined || server.status().role === who) simulation.process(id).time.jumpWall(byMs);
        }
      },
    });
    await clerk[Symbol.asyncDispose]();
  });
}

/** Returns how long a key with a 5 s lease lives in an otherwise idle cluster, in milliseconds. */
async function lifetimeMs(clerk: Clerk, simulation: Simulation): Promise<number> {
  const startedMs = simulation.nowMs;
  await clerk.put("tied", "x", { lease: await clerk.grantLease(5_000) });
  while (await clerk.get("tied", { consistency: "stale" }) !== "") await simulation.sleep(50);
  return simulation.nowMs - startedMs;
}

Deno.test("cluster time: leases expire on time while the leader's clock is a day ahead, and after that clock is corrected", async () => {
  await withCluster(async (clerk, { simulation, setClocks }) => {
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 500);
    const held = await clerk.grantLease(20_000);
    setClocks(dayMs, "leader");
    // A wrong clock may shift cluster time once, by at most the tolerance.
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 1_500);
    assert(await clerk.timeToLive(held) !== null, "a lease of 20 s has expired after 10 s");
    setClocks(-dayMs, "leader");
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 1_500);
  });
});

Deno.test("cluster time: leases expire almost on time when all clocks have been a day ahead and are then corrected", async () => {
  await withCluster(async (clerk, { simulation, setClocks }) => {
    setClocks(dayMs);
    await simulation.sleep(60_000);
    await clerk.put("a", "c");
    setClocks(-dayMs);
    const lifetime = await lifetimeMs(clerk, simulation);
    assert(lifetime >= 5_000 && lifetime < 6_500, `${lifetime} ms`);
  });
});

Deno.test("cluster time: a node reports that its clock is wrong, or that cluster time is ahead of the clocks", async () => {
  await withCluster(async (_clerk, { simulation, setClocks, events }) => {
    await simulation.sleep(61_000);
    assertEquals(events, []);
    setClocks(-dayMs, "leader");
    await simulation.sleep(60_000);
    assertEquals(events.length, 1);
    assertMatch(events[0] ?? "", /^n\d clockWrong$/);
  });
  await withCluster(async (clerk, { simulation, setClocks, events }) => {
    setClocks(dayMs);
    await simulation.sleep(60_000);
    await clerk.put("a", "c");
    setClocks(-dayMs);
    await clerk.put("a", "d");
    await simulation.sleep(61_000);
    assert(events.some((line) => line.endsWith("clusterTimeAhead")), events.join());
  });
});

Deno.test("cluster clock: does not remember a reading that it could not check", () => {
  const clock = new ManualClock();
  let majorityMs: number | null = null;
  const clusterClock = new ClusterClock(clock, () => majorityMs);
  clock.wallOffsetMs = dayMs;
  clusterClock.wallMs();
  clock.wallOffsetMs = 0;
  majorityMs = clock.wallMs();
  assertEquals(clusterClock.wallMs(), majorityMs);
});
