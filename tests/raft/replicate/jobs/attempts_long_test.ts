/** Jobs that crash, block or outlive their leader, and timers under load. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import type { EffectContext, ReplicatedContext } from "../../../../raft/replicate/program/program.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { commands, type Diaries, type Diary, test } from "./diaries.ts";
import { hasHistory, importSources, needingHistory } from "../../../releases/history.ts";

/** The last release that can write cluster version 8. */
const oldRelease = "0.15.0";
const release = hasHistory(oldRelease) ? await importSources(oldRelease) : undefined;
const migrationTest = release === undefined ? (name: string) => needingHistory(oldRelease).test(name, () => {}) : test;

/** Starts all nodes. `program` gets a function that kills its node, which is then restarted. */
function supervise(
  cluster: Diaries,
  program: (crash: () => void) => object,
  restartMs = 100,
  version?: number,
): Promise<unknown> {
  const start = (id: string): Promise<unknown> =>
    cluster.start(id, {
      ...version !== undefined && { release, version },
      program: program(() => {
        cluster.kill(id);
        cluster.simulation.clock.after(restartMs, () => void start(id));
      }),
    });
  return Promise.all(cluster.ids.map(start));
}

migrationTest("a timer that version 8 has parked for crashing its node survives an upgrade", {}, async (cluster) => {
  const crashesMs: number[] = [];
  await supervise(
    cluster,
    (crash) => ({
      version: 1,
      commands: { ...commands, bomb: () => (crashesMs.push(cluster.simulation.nowMs), crash()) },
    }),
    100,
    8,
  );
  await cluster.run(({ after }) => [after(500, "note", "before"), after(500, "bomb"), after(500, "note", "after")]);
  await cluster.simulation.sleep(30_000);
  assertEquals([crashesMs.length, await cluster.notes()], [4, ["before", "after"]]);
  assert((crashesMs[3] ?? 0) - (crashesMs[2] ?? 0) >= 1900, `no backoff: ${crashesMs}`);
  const named = cluster.events.filter((event) => event.includes("bomb")).map((event) => event.split(":")[0]);
  assertEquals(named, ["timersOverdue", "jobInterrupted", "jobInterrupted", "timerFailed"]);
  const roll = async (program: object): Promise<void> => {
    await cluster.stopAll();
    await cluster.startAll({ program });
  };
  await roll({ version: 1 });
  await cluster.until("version 9", async () => {
    await cluster.run(() => {});
    return cluster.server("n1").status().clusterVersion >= 9;
  });
  const [job, ...others] = await cluster.jobs();
  assertEquals([job?.name, job?.state, job?.attempts, others, crashesMs.length], ["bomb", "failed", 3, [], 4]);
  assertMatch(job?.error ?? "", /3 attempts in a row did not finish/);
  using _tiny = setThresholds({ "schedule.resumeBytes": 1 });
  await roll({ version: 2, commands: { ...commands, bomb: commands.note } });
  await cluster.simulation.sleep(1000);
  assertEquals([await cluster.notes(), await cluster.jobs()], [["before", "after", "tick"], []]);
});

test("an effect that crashes its node backs off, and a long effect beside it ends", {
  effectTimeoutMs: 600_000,
}, async (cluster) => {
  const attempts: number[] = [];
  await supervise(cluster, (crash) => ({
    effects: {
      bomb: (_: unknown, { attempt }: EffectContext) => (attempts.push(attempt), crash()),
      export: () => cluster.simulation.sleep(20_000),
    },
  }));
  await cluster.run(({ after }) => [after(0, "export"), after(500, "bomb")]);
  await cluster.simulation.sleep(420_000);
  assert(attempts.length > 8 && attempts.length < 12, `${attempts}`);
  assertEquals((await cluster.jobs()).map(({ name, state }) => [name, state]), [["bomb", "running"]]);
  await cluster.stopAll();
  await cluster.startAll({ program: { version: 1, effects: { bomb() {} } } });
  await cluster.until("the corrected effect", async () => (await cluster.jobs()).length === 0, 3000);
});

test("an effect that crashes its node gets no overdue timer parked", { size: 1 }, async (cluster) => {
  await supervise(cluster, (crash) => ({ effects: { bomb: crash } }), 5000);
  await cluster.run(({ after }) => [after(500, "bomb"), after(1000, "note")]);
  await cluster.simulation.sleep(40_000);
  await cluster.until("the restart", () => cluster.leader() !== null);
  assertEquals([await cluster.notes(), cluster.figure("failedJobs")], [["tick"], undefined]);
});

migrationTest("a parked recurring job outlasts any number of failed timers, and so does a parked effect", {
  size: 1,
  every: { beat: 1000 },
}, async (cluster) => {
  using _tiny = setThresholds({ "schedule.maxFailedBytes": 2048 });
  const crashing = (crash: () => void) => ({ commands: { ...commands, beat: crash }, effects: { bomb: crash } });
  // Only cluster version 8 parks such jobs.
  await supervise(cluster, crashing, 100, 8);
  await cluster.run(({ after }) => after(500, "bomb"));
  await cluster.simulation.sleep(270_000);
  await cluster.stopAll();
  await supervise(cluster, crashing);
  await cluster.run(({ after }) => Array.from({ length: 40 }, () => after(0, "fail")));
  await cluster.simulation.sleep(500);
  const jobs = (await cluster.jobs()).map(({ name, state }) => `${name} ${state}`);
  assertEquals([jobs.slice(0, 3), jobs.length < 20], [["beat failed", "bomb failed", "fail failed"], true]);
  await cluster.stopAll();
  await supervise(
    cluster,
    () => ({ version: 1, commands: { ...commands, beat() {} }, effects: { bomb() {} } }),
  );
  await cluster.until(
    "the correction",
    async () => (await cluster.jobs()).every(({ name, state }) => (name === "fail") === (state === "failed")),
  );
});

test("orderly restarts cost no attempt", {}, async (cluster) => {
  const attempts: number[] = [];
  const options = {
    effects: { export: (_: unknown, { attempt }: EffectContext) => new Promise(() => attempts.push(attempt)) },
  };
  await cluster.startAll(options);
  await cluster.run(({ after }) => after(0, "export"));
  const [{ id } = { id: "" }] = await cluster.jobs();
  for (let restarts = 0; restarts < 10; restarts++) {
    await cluster.until("the attempt", () => attempts.length > restarts);
    const leader = cluster.leader() ?? "";
    await cluster.stop(leader);
    await cluster.start(leader, options);
    assertEquals((await cluster.jobs()).map(({ error }) => error), ["its node was shut down"]);
    if (restarts > 0) await cluster.server("n1").jobs.retry(id); // skips the backoff
  }
  assertEquals(new Set(attempts), new Set([1]));
  assertEquals(cluster.events.filter((event) => event.startsWith("jobInterrupted")), []);
});

test("an effect that keeps throwing is never parked", { size: 1, every: { poll: 200 } }, async (cluster) => {
  let attempts = 0;
  await cluster.startAll({ effects: { poll: () => Promise.reject(new Error(`attempt ${++attempts}`)) } });
  await cluster.until("many attempts", () => attempts > 12, 5000);
});

test("a paused leader does not start an effect that the next leader has cancelled", {}, async (cluster) => {
  let starts = 0;
  await cluster.startAll({ effects: { charge: () => ++starts } });
  await cluster.run(({ after }) => after(3000, "charge", 1, { key: "a" }));
  const { simulation } = cluster;
  const leader = cluster.leader() ?? "";
  simulation.process(leader).pause();
  simulation.network.disconnect(leader, "hold");
  await simulation.sleep(1500);
  await cluster.run(({ cancel }) => cancel("a"), cluster.ids.find((id) => id !== leader));
  await simulation.sleep(3000);
  simulation.process(leader).resume();
  await simulation.sleep(1000);
  simulation.network.reconnect(leader);
  await simulation.sleep(1000);
  assertEquals(starts, 0);
});

test("the success of an effect counts although it has blocked its leader until it was deposed", {}, async (cluster) => {
  const { simulation } = cluster;
  let starts = 0;
  const render = (id: string) => async (): Promise<void> => {
    if (++starts > 1) throw new Error("only the first attempt succeeds");
    simulation.process(id).pause();
    simulation.network.disconnect(id, "hold");
    await simulation.sleep(1500);
    simulation.process(id).resume();
    simulation.network.reconnect(id);
  };
  await Promise.all(cluster.ids.map((id) => cluster.start(id, { effects: { render: render(id) } })));
  await cluster.run(({ after }) => after(100, "render"));
  await simulation.sleep(5000);
  assertEquals(await cluster.jobs(), []);
});

test("timers keep pace with callers that schedule many of them", {}, async (cluster) => {
  let [scheduled, isBusy, longestMs] = [0, true, 0];
  const plan = (_: Diary, __: unknown, { after }: ReplicatedContext): void => {
    for (let count = 0; count < 20; count++, scheduled++) after(0, "idle");
  };
  await cluster.startAll({ program: { commands: { ...commands, note: plan, idle() {} } as never, maxRaftState: 1e9 } });
  const callers = Array.from({ length: 30 }, async () => {
    while (isBusy) await cluster.server("n1").call.note();
  });
  for (; scheduled < 30_000; await cluster.simulation.sleep(5)) {
    longestMs = Math.max(longestMs, Number(cluster.figure("overdueMs") ?? 0));
  }
  const backlog = Number(cluster.figure("timers") ?? 0);
  isBusy = false;
  await Promise.all(callers);
  assert(backlog < 3000 && longestMs > 0 && longestMs < 200, `${backlog} timers, overdue for up to ${longestMs} ms`);
});

test("a changed period counts from the last run", { size: 1, every: { note: 12_000 } }, async (cluster) => {
  await cluster.startAll();
  await cluster.simulation.sleep(20_000);
  const [before] = await cluster.jobs();
  await cluster.stopAll();
  await cluster.startAll({ every: { note: 11_000 } });
  await cluster.run(() => {});
  assertEquals((await cluster.jobs())[0]?.timeMs, (before?.timeMs ?? 0) - 1000);
});

test("a newer node is unready while its migration fails on a copy", {}, async (cluster) => {
  await cluster.startAll();
  await cluster.server("n1").call.note();
  await cluster.stop("n3");
  const migrate = ({ notes }: Diary): void => assert(notes.push("migrated") > 2, "too few notes");
  const newer = await cluster.start("n3", { program: { version: 1, migrate } });
  await cluster.until("the failure", () => /too few notes/.test(newer.status().notReady ?? ""));
  await newer.call.note();
  await cluster.until("readiness", () => newer.status().notReady === "", 15_000);
  assertEquals(await cluster.notes("n3"), ["tick", "tick"]);
});

test("an effect that makes its node stop in order backs off", { size: 1 }, async (cluster) => {
  let stops = 0;
  const quit = async (): Promise<void> => {
    stops++;
    await cluster.stop("n1");
    await cluster.start("n1", { effects: { quit } });
  };
  await cluster.startAll({ effects: { quit } });
  await cluster.run(({ after }) => after(500, "quit"));
  await cluster.simulation.sleep(50_000);
  assertEquals(stops, 6);
});
