/**
 * A *step* is a jump of a wall clock. These tests check, in virtual time, that a step neither ends a lease early nor
 * keeps it alive indefinitely. Whenever the time may have jumped, the leader *marks* its next entry with `elapsedMs`,
 * the monotonic time since the previous timestamp.
 */
import { assert, assertAlmostEquals, assertEquals } from "@std/assert";
import { Lock } from "../../../../mod.ts";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { RaftEvent } from "../../../../raft/core/message.ts";
import { Timestamps } from "../../../../raft/node/proposals/timestamps.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { inWorld, numberOf } from "../../../kv/shards/in_world.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";

const hourMs = 3_600_000;

Deno.test("timestamps: the first entry of a term and the first entry after a forward step are marked", () => {
  const clock = new ManualClock();
  const timestamps = new Timestamps(clock);
  const append = (afterMs: number, term: number, version = currentVersion): number | undefined => {
    clock.stall(afterMs);
    const { clusterTimeMs, elapsedMs } = timestamps.next(term, version);
    assertEquals(clusterTimeMs, clock.wallMs());
    timestamps.appended(term);
    return elapsedMs;
  };
  assertEquals([append(100, 1), append(0.7, 1), append(500.7, 1), append(200.5, 2)], [98, undefined, undefined, 198]);
  clock.wallOffsetMs = -hourMs;
  assertEquals(append(100, 2), undefined);
  // Undoing a backward step is a forward step. The first timestamp after the step is never appended, as if its entry
  // had been refused. So the following entry must still be marked.
  clock.wallOffsetMs = 0;
  timestamps.next(2, currentVersion);
  assertEquals([append(300.5, 2), append(100, 2)], [298, undefined]);
  clock.wallOffsetMs = hourMs;
  assertEquals(append(100, 3, 6), undefined, "earlier releases cannot read the mark");
});

Deno.test("timestamps: a new leader measures elapsedMs from the arrival of the last timestamp, in an entry or in a snapshot", () => {
  const last = { index: 1, term: 1 };
  const appending = (clusterTimeMs: number): RaftEvent => ({
    type: "message",
    message: {
      type: "AppendEntries",
      from: "a",
      to: "b",
      term: 1,
      prevLog: last,
      entries: [{ kind: "command", index: 2, term: 1, clusterTimeMs, data: new Uint8Array() }],
      leaderCommit: 1,
      readRound: 0,
      usesLease: false,
    },
  });
  const snapshot = { last, configuration: simpleConfiguration(["a", "b"]) };
  const elapsedAfter = (event: RaftEvent): number | undefined => {
    const clock = new ManualClock();
    const timestamps = new Timestamps(clock);
    clock.stall(1_000);
    timestamps.observe(event);
    clock.stall(100);
    return timestamps.next(2, currentVersion).elapsedMs;
  };
  const events = [appending(5), { type: "snapshotReceived", from: "a", snapshot } as const, appending(0)];
  assertEquals(events.map(elapsedAfter), [98, 98, 1_098]);
});

interface Scene {
  readonly cluster: KvCluster;
  readonly simulation: Simulation;
  /** Steps the wall clocks of the given machines, or of all machines. */
  readonly step: (byMs: number, machines?: readonly string[]) => void;
}

const durationMs = 20_000;

/**
 * Takes a lock and a lease, never renews them, and runs `disturb` after a quarter of their duration. Checks that both
 * last for the whole duration, and at most `lateMs` longer.
 */
async function checkLifetimes(size: number, lateMs: number, disturb: (scene: Scene) => unknown): Promise<void> {
  using simulation = new Simulation({ seed: 3 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size });
    await cluster.startAll();
    await using clerk = cluster.client();
    await clerk.put("a", "b");
    const startedMs = simulation.nowMs;
    const lease = await clerk.grantLease(durationMs);
    await clerk.put("tied", "x", { lease });
    await clerk.acquireLock("job", durationMs);
    await simulation.sleep(durationMs / 4);
    const step: Scene["step"] = (byMs, machines = cluster.ids) => {
      for (const machine of machines) simulation.process(machine).time.jumpWall(byMs);
    };
    await disturb({ cluster, simulation, step });
    const lifetime = async (isOver: () => Promise<boolean>): Promise<number> => {
      while (!await isOver()) await simulation.sleep(100);
      return simulation.nowMs - startedMs;
    };
    assert((await clerk.lockState("job")).token !== 0);
    const lifetimesMs = await Promise.all([
      lifetime(async () => await clerk.timeToLive(lease) === null),
      lifetime(async () => await clerk.get("tied") === ""),
      lifetime(async () => (await clerk.acquireLock("job", 1_000)).kind === "acquired"),
    ]);
    assert(lifetimesMs.every((ms) => ms >= durationMs && ms <= durationMs + lateMs), `${lifetimesMs}`);
  }, { timeoutMs: 300_000 });
}

async function replaceLeader({ cluster }: Scene): Promise<void> {
  const leader = cluster.leader() ?? "";
  cluster.kill(leader);
  await cluster.until("another leader", () => cluster.leader() !== null);
  await cluster.start(leader);
}

Deno.test("clock steps: the only node's clock steps forward", () => checkLifetimes(1, 500, ({ step }) => step(hourMs)));

Deno.test("clock steps: the leader's clock steps forward", () =>
  checkLifetimes(3, 500, ({ cluster, step }) => step(hourMs, [cluster.leader() ?? ""])));

Deno.test("clock steps: the clock steps backward, and leases last about 10 % longer", () =>
  checkLifetimes(1, 3_500, ({ step }) => step(-hourMs)));

Deno.test("clock steps: all clocks step forward, and then the leader dies", () =>
  checkLifetimes(3, 500, async (scene) => {
    scene.step(2 * hourMs);
    await replaceLeader(scene);
  }));

Deno.test("clock steps: the next leader's clock is ahead by less than the tolerated offset", () =>
  checkLifetimes(3, 500, async (scene) => {
    scene.step(900, scene.cluster.ids.filter((id) => id !== scene.cluster.leader()));
    await replaceLeader(scene);
  }));

Deno.test("clock steps: all clocks step while the cluster is down, and the time since the last entry is not counted", () =>
  checkLifetimes(3, durationMs / 4 + 2_000, async ({ cluster, step }) => {
    for (const id of cluster.ids) cluster.kill(id);
    step(hourMs);
    await cluster.startAll();
  }));

/** Runs a test against a single node. */
const test = simulatedTests({
  seed: 3,
  size: 1,
  limitMs: hourMs,
  async around(cluster, body, simulation) {
    await using clerk = cluster.client();
    await body(clerk, cluster, simulation);
  },
});

test(
  "clock steps: a holder keeps its lock through a step that expires its session",
  async (clerk, cluster, simulation) => {
    await using held = await new Lock(clerk, "job", { leaseMs: 1_000 }).acquire();
    const { time } = simulation.process("n1");
    time.jumpWall(2 * hourMs);
    assertEquals(await new Lock(cluster.client("other"), "job").tryAcquire(), null);
    await simulation.sleep(5_000);
    assertEquals([held.isHeld, (await clerk.lockState("job")).token], [true, held.token]);
  },
);

test(
  "clock steps: a restart of an idle cluster extends a long lease by at most a minute",
  async (clerk, cluster, simulation) => {
    const lease = await clerk.grantLease(600_000);
    await simulation.sleep(290_000);
    cluster.kill("n1");
    await cluster.start("n1");
    await clerk.put("a", "b");
    assertAlmostEquals((await clerk.timeToLive(lease))?.remainingMs ?? 0, 340_000, 31_000);
  },
);

Deno.test("clock steps: a lock keeps its remaining time when its shard moves to a group whose clocks are ahead", () =>
  inWorld({ groups: [1, 2], servers: 1 }, async (world, simulation) => {
    for (const name of world.namesOf(2)) simulation.process(name).time.jumpWall(hourMs / 2);
    const controller = world.controller();
    await controller.join(world.groups(1));
    const clerk = world.clerk();
    await clerk.put("a", "b");
    await clerk.count();
    const startedMs = simulation.nowMs;
    await clerk.acquireLock("job", durationMs);
    await simulation.sleep(durationMs / 2);
    await controller.join(world.groups(2));
    await world.settled(numberOf(await controller.leave([1])), [1, 2]);
    while ((await clerk.acquireLock("job", 1_000)).kind !== "acquired") await simulation.sleep(100);
    assertAlmostEquals(simulation.nowMs - startedMs, durationMs + 1_500, 1_500);
  }));
