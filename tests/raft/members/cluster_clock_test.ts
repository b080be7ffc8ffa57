/**
 * What time it is for a cluster when clocks are wrong: leases end when they should, neither at once nor a day later.
 */
import { assert, assertAlmostEquals, assertEquals, assertMatch } from "@std/assert";
import { Clerk, type NodeEvent } from "../../../mod.ts";
import { ClusterClock } from "../../../raft/members/clocks.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

const dayMs = 24 * 3_600_000;

Deno.test("cluster clock: a clock that is far from a majority's is moved close to them", () => {
  const clock = new ManualClock();
  const trueMs = (): number => clock.wallMs() - clock.wallOffsetMs;
  const shown = new ClusterClock(clock, trueMs);
  assertEquals(shown.wallMs(), trueMs());
  clock.wallOffsetMs = 400;
  assertEquals(shown.wallMs(), trueMs() + 400);
  clock.wallOffsetMs = dayMs;
  assertEquals(shown.wallMs(), trueMs() + 1_000);
  assertEquals(shown.aheadMs(), 0);
});

Deno.test("cluster clock: it never goes back, and does not stand still while cluster time is ahead", async () => {
  const clock = new ManualClock();
  const shown = new ClusterClock(clock, () => null);
  clock.wallOffsetMs = dayMs;
  const aheadMs = shown.wallMs();
  clock.wallOffsetMs = 0;
  await clock.advance(10_000);
  assertEquals(shown.wallMs(), aheadMs + 9_000);
  assertEquals(shown.aheadMs(), dayMs - 1_000);
  // Another node, to whose clock nothing has happened, hears of it.
  const other = new ClusterClock(clock, () => null);
  other.wallMs();
  other.follow(aheadMs);
  await clock.advance(20_000);
  assertEquals(other.wallMs(), aheadMs + 18_000);
});

Deno.test("cluster clock: nearly every look asks the wall clock alone", () => {
  const clock = new ManualClock();
  let looks = 0;
  const shown = new ClusterClock({
    wallMs: () => clock.wallMs(),
    monotonicMs: () => looks++,
    after: () => ({ cancel: () => {} }),
  }, () => null);
  for (let call = 0; call < 1_000; call++) shown.wallMs();
  assertEquals(looks, 1);
});

/** What a test can do to the clocks. */
interface World {
  readonly simulation: Simulation;
  /** Sets the clocks of all machines, or the leader's alone. */
  readonly setClocks: (byMs: number, who?: "leader") => void;
  /** What the servers have told of their clocks, each with its name in front. */
  readonly told: readonly string[];
}

/** Three servers and a client. */
async function withCluster(run: (clerk: Clerk, world: World) => Promise<void>): Promise<void> {
  using simulation = new Simulation({ seed: 11 });
  const told: string[] = [];
  const onEvent = ({ node, event }: NodeEvent): void => void (/^cl/.test(event) && told.push(`${node} ${event}`));
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { onEvent });
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("a", "b");
    await run(clerk, {
      ...{ simulation, told },
      setClocks(byMs, who) {
        for (const [id, server] of cluster.servers) {
          if (who === undefined || server.status().role === who) simulation.process(id).time.jumpWall(byMs);
        }
      },
    });
    await clerk[Symbol.asyncDispose]();
  });
}

/** How long a key outlives being put with a lease of 5 s, with nothing else going on, in milliseconds. */
async function lifetimeMs(clerk: Clerk, simulation: Simulation): Promise<number> {
  const startedMs = simulation.nowMs;
  await clerk.put("tied", "x", { lease: await clerk.grantLease(5_000) });
  while (await clerk.get("tied", { consistency: "stale" }) !== "") await simulation.sleep(50);
  return simulation.nowMs - startedMs;
}

Deno.test("cluster time: the leader's clock is a day ahead, and right again: leases end when they should all the while", async () => {
  await withCluster(async (clerk, { simulation, setClocks }) => {
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 500);
    const held = await clerk.grantLease(20_000);
    setClocks(dayMs, "leader");
    // What a wrong clock may add once, and no more.
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 1_500);
    assert(await clerk.timeToLive(held) !== null, "a lease of 20 s has ended after 10 s");
    setClocks(-dayMs, "leader");
    assertAlmostEquals(await lifetimeMs(clerk, simulation), 5_000, 1_500);
  });
});

Deno.test("cluster time: all clocks were a day ahead, and are right again: leases end nearly when they should", async () => {
  await withCluster(async (clerk, { simulation, setClocks }) => {
    setClocks(dayMs);
    await simulation.sleep(60_000);
    await clerk.put("a", "c");
    setClocks(-dayMs);
    const lifetime = await lifetimeMs(clerk, simulation);
    assert(lifetime >= 5_000 && lifetime < 6_500, `${lifetime} ms`);
  });
});

Deno.test("cluster time: the node whose clock is wrong says so, and so does one for which time was pushed ahead", async () => {
  await withCluster(async (_clerk, { simulation, setClocks, told }) => {
    await simulation.sleep(61_000);
    assertEquals(told, []);
    setClocks(-dayMs, "leader");
    await simulation.sleep(60_000);
    assertEquals(told.length, 1);
    assertMatch(told[0] ?? "", /^n\d clockWrong$/);
  });
  await withCluster(async (clerk, { simulation, setClocks, told }) => {
    setClocks(dayMs);
    await simulation.sleep(60_000);
    await clerk.put("a", "c");
    setClocks(-dayMs);
    await clerk.put("a", "d");
    await simulation.sleep(61_000);
    assert(told.some((line) => line.endsWith("clusterTimeAhead")), told.join());
  });
});
