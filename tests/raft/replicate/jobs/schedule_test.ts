/** Timers, effects and recurring work. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { EffectContext, ReplicatedContext } from "../../../../raft/replicate/program/program.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { Schedule } from "../../../../raft/replicate/jobs/schedule.ts";
import { SystemArea, tables } from "../../../../raft/replicate/program/system_area.ts";
import { commands, type Diary, test } from "./diaries.ts";
import { jobAt } from "../../../../raft/replicate/program/job_record.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { EffectRunner } from "../../../../raft/replicate/jobs/effects.ts";
import { TimerRunner } from "../../../../raft/replicate/jobs/timers.ts";
import { realClock } from "../../../../raft/internal.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { encodedUndefined } from "../../../../raft/replicate/program/object_protocol.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { slow } from "../../../support/slow.ts";

test("timers run in order and never early, and can be replaced or cancelled by key", {}, async (cluster) => {
  await cluster.startAll();
  await cluster.run(({ after }) => {
    after(2000, "note", "second");
    after(2000, "note", "third");
    after(1000, "note", "replaced", { key: "a" });
    after(1000, "note", "cancelled", { key: "b" });
    after(-5, "note", "first");
  });
  await cluster.run(({ after, cancel }) => {
    after(3000, "note", "last", { key: "a" });
    cancel("b");
    cancel("unknown");
  });
  await cluster.simulation.sleep(1700);
  assertEquals([await cluster.notes(), cluster.figure("timers")], [["first"], 3]);
  await cluster.simulation.sleep(1400);
  assertEquals([await cluster.notes(), cluster.figure("timers")], [["first", "second", "third", "last"], undefined]);
});

Deno.test("schedule: a timer that has run or was cancelled leaves no record of its key", () => {
  const system = new SystemArea();
  const schedule = new Schedule(
    system,
    { has: () => true, effect: () => undefined, every: new Map() },
    { next: () => 0 },
  );
  schedule.open();
  for (const key of ["runs", "cancelled"]) schedule.after(0, "note", undefined, { key });
  schedule.cancel("cancelled");
  schedule.commit(0);
  assertEquals(system.count(tables.timerKeys), 1);
  const job = jobAt(system, system.due(tables.timers, 0, 1)[0]);
  assert(job !== null);
  schedule.remove(job);
  assertEquals([system.count(tables.timers), system.count(tables.timerKeys)], [0, 0]);
});

Deno.test("schedule: a round keeps pace with new timers, but submits only one batch in each turn", async () => {
  using _thresholds = setThresholds({ "scheduler.batchTimers": 2 });
  const system = new SystemArea();
  const schedule = new Schedule(
    system,
    { has: () => true, effect: () => undefined, every: new Map() },
    { next: () => 0 },
  );
  let turn = 0;
  const turns: number[] = [];
  const runner = new TimerRunner({
    // Each callback of the clock begins a turn of the event loop.
    // The term began before any timer was due, so none is claimed.
    clock: { ...realClock, wallMs: () => -1, after: (delayMs, run) => realClock.after(delayMs, () => (turn++, run())) },
    emit: () => {},
    claim: (job) => Promise.resolve(job),
    fire: () => Promise.resolve(turns.push(turn)),
  });
  await runner.run(system, 0);
  schedule.open();
  for (let n = 0; n < 5; n++) schedule.after(0, "note", undefined);
  schedule.commit(0);
  await runner.run(system, 0);
  assertEquals(turns, [0, 0, 1, 1, 2]);
});

test("a command that throws schedules and cancels nothing", {}, async (cluster) => {
  await cluster.startAll();
  await cluster.run(({ after }) => after(500, "note", "kept", { key: "a" }));
  await assertRejects(() =>
    cluster.run(({ after, cancel }) => {
      after(0, "note", "lost");
      cancel("a");
      throw new Error("no");
    })
  );
  await cluster.simulation.sleep(1000);
  assertEquals(await cluster.notes(), ["kept"]);
});

slow(test)("timers survive snapshots and restarts, and clients do not see them", {}, async (cluster) => {
  await cluster.startAll();
  await using client = cluster.client();
  await client.read(() => null);
  for (let at = 0; at < 40; at++) await cluster.run(({ after }) => after(5000, "note", String(at), { key: `k${at}` }));
  assert(cluster.server("n1").status().snapshotIndex > 0);
  assertEquals(await client.read((state) => state), { notes: [] });
  await cluster.restart();
  await cluster.run(({ cancel }) => cancel("k0"));
  await cluster.simulation.sleep(6000);
  assertEquals(await client.read(({ notes }) => notes), Array.from({ length: 39 }, (_, at) => String(at + 1)));
});

slow(test)("a timer that throws is kept as failed, until it is retried, cancelled or replaced", {}, async (cluster) => {
  await cluster.startAll();
  await cluster.run(({ after }) => ["a", "b", "c"].forEach((key) => after(0, "fail", { key }, { key })));
  await cluster.event("timerFailed: The scheduled command fail failed and changed nothing: no ink");
  await cluster.restart();
  const [first, second] = await cluster.jobs();
  assert(first !== undefined && second !== undefined);
  assertEquals(
    { ...first, id: "", timeMs: 0 },
    {
      ...{ id: "", kind: "timer", name: "fail", argument: { key: "a" }, key: "a" },
      ...{ state: "failed", timeMs: 0, periodMs: null, attempts: 1, error: "no ink" },
    } as const,
  );
  assertEquals([await cluster.notes(), cluster.figure("timers"), cluster.figure("failedJobs")], [[], undefined, 3]);
  await using client = cluster.client();
  assertEquals(await client.jobs.retry(first.id), true);
  for (const [id, found] of [[second.id, true], [second.id, false], ["njobs", false], ["", false]] as const) {
    assertEquals(await client.jobs.cancel(id), found, id);
  }
  await cluster.run(({ after }) => after(0, "note", "replaced", { key: "c" }));
  await cluster.simulation.sleep(500);
  assertEquals((await cluster.jobs()).map(({ id, state, attempts }) => [id, state, attempts]), [[
    first.id,
    "failed",
    2,
  ]]);
  assertEquals(cluster.figure("retrying"), undefined);
});

test("the oldest failed jobs are dropped, and a list has pages", {}, async (cluster) => {
  using _tiny = setThresholds({ "schedule.maxFailedBytes": 2048, "jobs.pageBytes": 300 });
  await cluster.startAll();
  await cluster.run(({ after }) =>
    Array.from({ length: 40 }, (_, at) => [after(0, "fail", at), after(9000, "note", at)])
  );
  await cluster.simulation.sleep(1000);
  const listed = async (state: "failed" | "pending") =>
    (await Array.fromAsync(cluster.server("n1").jobs.list({ state }))).map(({ argument }) => argument);
  const [failed, all] = [await listed("failed"), Array.from({ length: 40 }, (_, at) => at)];
  assert(failed.length > 2 && failed.length < 20, `${failed}`);
  assertEquals([failed, await listed("pending")], [all.slice(-failed.length), all]);
});

slow(test)("recurring work keeps its phase through retries, and each run has its own id", {}, async (cluster) => {
  const runs: (EffectContext & { atMs: number })[] = [];
  const report = (_: unknown, context: EffectContext): void => {
    runs.push({ ...context, atMs: cluster.simulation.nowMs });
    if (runs.length <= 2) throw new Error("no route");
  };
  await cluster.startAll({ effects: { report }, every: { report: 6000 } });
  await cluster.until("three periods", () => runs.length === 5, 30_000);
  const firsts = runs.filter(({ attempt }) => attempt === 1);
  assertEquals(firsts.map(({ atMs }) => Math.round((atMs - (runs[0]?.atMs ?? 0)) / 500)), [0, 12, 24]);
  assertEquals([new Set(firsts.map(({ id }) => id)).size, new Set(runs.map(({ id }) => id)).size], [3, 3]);
});

slow(test)("a success counts after a timeout", { effectTimeoutMs: 100 }, async (cluster) => {
  const ids: string[] = [];
  const mail = (_: unknown, { id }: EffectContext) => cluster.simulation.sleep(ids.push(id) && 400);
  await cluster.startAll({ effects: { mail } });
  await cluster.run(({ after }) => after(0, "mail"));
  await cluster.simulation.sleep(2000);
  assertEquals([ids.length, cluster.figure("effects")], [1, undefined]);
  // Here the next attempt has always begun before the previous one succeeds.
  await cluster.stopAll();
  await cluster.startAll({ effects: { mail }, every: { mail: 100 } });
  await cluster.until("later runs", () => new Set(ids).size > 3, 5000);
});

Deno.test("schedule: a timer can schedule its successor when the schedule is full", () => {
  const next = (_: Diary, __: unknown, { after }: ReplicatedContext): void => after(0, "next");
  const copy = new ObjectMachine<Diary>({ notes: [] }, { next }).running(false);
  const [context, changes] = [{ clusterTimeMs: 0 }, new CborWriter()];
  copy.prepare(context, changes);
  const call = { kind: "call", name: "next", argument: encodedUndefined } as const;
  copy.run(call, context, changes);
  const { system } = copy;
  const count = system.count.bind(system);
  system.count = (table) => count(table) + (table === tables.timers ? 999_999 : 0);
  const job = jobAt(system, system.due(tables.timers, 0, 1)[0]);
  assert(job !== null);
  const kinds = [call, { kind: "fire", job } as const].map((command) => copy.run(command, context, changes).kind);
  assertEquals(kinds, ["wrong", "done"]);
});

Deno.test("schedule: an effect does not start if its leader was deposed during its claim", async () => {
  using simulation = new Simulation({ seed: 1 });
  let starts = 0;
  const program = { has: () => true, effect: () => () => {}, every: new Map([["mail", 1]]) };
  const system = new SystemArea();
  new Schedule(system, program, { next: () => 0 }).declareRecurring(0);
  const runner = new EffectRunner({
    program: { effects: { mail: () => ++starts }, effectTimeoutMs: 100, emit() {} },
    clock: simulation.clock,
    claim: (job) => Promise.resolve(job),
    settle: (job) => Promise.resolve(job),
    onCapacity() {},
  });
  for (const isDeposed of [true, false]) {
    runner.start(system, 1);
    if (isDeposed) runner.abort();
    await simulation.run(() => simulation.sleep(10));
    assertEquals(starts, isDeposed ? 0 : 1);
  }
});

slow(test)("a timer is postponed while its command is unknown, and blocks no other timer", {}, async (cluster) => {
  const newer = { ...commands, shout: (state: Diary) => state.notes.push("HEY") };
  await cluster.startAll({ commands: newer });
  await cluster.run(({ after }) => [after(1000, "shout"), after(1001, "note")]);
  await cluster.restart();
  await cluster.event("shout is postponed");
  assertEquals([await cluster.notes(), cluster.figure("retrying")], [["tick"], 1]);
  assertEquals((await cluster.jobs()).map(({ state, attempts }) => [state, attempts]), [["retrying", 0]]);
  await cluster.stopAll();
  await cluster.startAll({ commands: newer });
  await cluster.until("the timer", async () => (await cluster.notes()).includes("HEY"));
});

test("invalid requests are rejected with the reason", {}, async (cluster) => {
  await cluster.startAll();
  let kept: ReplicatedContext | undefined;
  const cases: readonly (readonly [(context: ReplicatedContext) => void, string])[] = [
    [({ after }) => after(0, "toString"), "no command or effect"],
    [({ after }) => after(NaN, "note"), "the delay is NaN"],
    [({ after }) => after(Infinity, "note"), "the delay is Infinity"],
    [({ after }) => after(0, "note", () => {}), "argument is a function"],
    [({ after }) => after(0, "note", "x".repeat(70_000)), "65536 is the limit"],
    [({ after }) => after(0, "note", "", { key: "" }), "1 to 256 characters"],
    [({ after }) => after(0, "note", "", "key" as never), "as in { key }"],
    [({ after }) => Array.from({ length: 20 }, () => after(0, "note", "x".repeat(60_000))), "divide the work"],
  ];
  for (const [script, text] of cases) await assertRejects(() => cluster.run(script), StateError, text);
  await cluster.run((context) => void (kept = context));
  await assertRejects(() => Promise.try(() => kept?.after(0, "note")), StateError, "after the command has ended");
  assertEquals([await cluster.notes(), cluster.figure("timers")], [[], undefined]);
});

slow(test)("recurring work keeps its due time across restarts, and runs only once for all missed periods", {
  every: { note: 5000, fail: 1000 },
}, async (cluster) => {
  await cluster.startAll();
  for (let restarts = 0; restarts < 3; restarts++) {
    await cluster.simulation.sleep(2000);
    await cluster.restart();
  }
  await cluster.simulation.sleep(1500);
  assertEquals([await cluster.notes(), cluster.figure("timers")], [["tick"], 2]);
  await cluster.stopAll();
  await cluster.simulation.sleep(58_000);
  await cluster.startAll();
  await cluster.simulation.sleep(3000);
  assertEquals(await cluster.notes(), ["tick", "tick"]);
  await cluster.stopAll();
  await cluster.startAll({ every: {} });
  await cluster.simulation.sleep(6000);
  assertEquals([await cluster.notes(), cluster.figure("timers")], [["tick", "tick"], undefined]);
});

slow(test)("a backlog of effects takes one log entry for each round of attempts", { size: 1 }, async (cluster) => {
  const rounds = 10;
  let sent = 0;
  await cluster.startAll({ effects: { mail: () => void sent++ } });
  await cluster.run(({ after }) => {
    for (let at = 0; at < 64 * rounds; at++) after(1_000, "mail");
  });
  const before = cluster.server("n1").status().commitIndex;
  await cluster.until("all outcomes", () => cluster.figure("effects") === undefined);
  assertEquals([sent, cluster.server("n1").status().commitIndex - before], [64 * rounds, rounds + 1]);
});

slow(test)("an effect is retried with backoff and the same id", {}, async (cluster) => {
  const attempts: (EffectContext & { argument: unknown; atMs: number })[] = [];
  const mail = (argument: unknown, context: EffectContext): void => {
    if (attempts.push({ ...context, argument, atMs: cluster.simulation.nowMs }) < 4) throw new Error("no route");
  };
  await cluster.startAll({ effects: { mail } });
  await cluster.run(({ after }) => after(0, "mail", { to: "ann" }));
  await cluster.event("effectFailed: The effect mail failed and will be retried: no route");
  await cluster.until("the status", () => cluster.figure("retrying") === 1);
  await cluster.until("success", () => cluster.figure("effects") === undefined);
  assertEquals(
    attempts.map(({ attempt, argument }) => [attempt, argument]),
    [1, 2, 3, 4].map((n) => [n, { to: "ann" }]),
  );
  assertEquals([new Set(attempts.map(({ id }) => id)).size, cluster.figure("retrying")], [1, undefined]);
  const [, , third, fourth] = attempts.map(({ atMs }) => atMs);
  assert((fourth ?? 0) - (third ?? 0) >= 3000);
});

test("an effect is aborted on a deposed leader, and repeated by the next", {}, async (cluster) => {
  const attempts: EffectContext[] = [];
  const mail = (_: unknown, context: EffectContext) => attempts.push(context) === 1 ? new Promise(() => {}) : null;
  await cluster.startAll({ effects: { mail } });
  await cluster.run(({ after }) => after(0, "mail"));
  await cluster.until("the start", () => attempts.length === 1);
  cluster.simulation.network.disconnect(cluster.leader() ?? "");
  await cluster.until("the repetition", () => attempts.length === 2 && attempts[0]?.signal.aborted === true);
  assertEquals(attempts[0]?.id, attempts[1]?.id);
});

slow(test)("effects that outlast their timeout block no others, and their late success counts", {}, async (cluster) => {
  const started: unknown[] = [];
  const mail = (at: number) => cluster.simulation.sleep(started.push(at) && at < 64 ? 5000 : 0);
  await cluster.startAll({ effects: { mail }, effectTimeoutMs: 1000 });
  await cluster.run(({ after }) => Array.from({ length: 70 }, (_, at) => after(0, "mail", at)));
  await cluster.simulation.sleep(500);
  assertEquals(started.length, 64);
  await cluster.event("not finished within 1000 ms");
  await cluster.simulation.sleep(500);
  assertEquals(started.length, 70);
  await cluster.until("success", () => cluster.figure("effects") === undefined, 30_000);
});

slow(test)("an effect that hangs is retried, and only real runs count as attempts", {}, async (cluster) => {
  const attempts: number[] = [];
  const mail = (_: unknown, { attempt }: EffectContext) => attempts.push(attempt) < 3 ? new Promise(() => {}) : null;
  await cluster.startAll({ effects: { mail }, effectTimeoutMs: 5000 });
  await cluster.run(({ after }) => after(0, "mail"));
  await cluster.simulation.sleep(4000);
  const states = (await cluster.jobs()).map(({ state }) => state);
  assertEquals([states, cluster.figure("retrying"), cluster.figure("overdueMs")], [["running"], undefined, undefined]);
  await cluster.until("success", () => cluster.figure("effects") === undefined, 30_000);
  assertEquals(attempts, [1, 2, 3]);
});

test("an effect that returns because its leader was deposed has not succeeded", {}, async (cluster) => {
  let starts = 0;
  const mail = (_: unknown, { signal }: EffectContext) =>
    ++starts === 1 ? new Promise((resolve) => signal.addEventListener("abort", resolve)) : null;
  await cluster.startAll({ effects: { mail } });
  await cluster.run(({ after }) => after(0, "mail"));
  await cluster.until("the start", () => starts === 1);
  const leader = cluster.leader() ?? "";
  cluster.simulation.network.partition([[leader], cluster.ids.filter((id) => id !== leader)]);
  await cluster.until("the abort", () => cluster.server(leader).status().role !== "leader");
  cluster.simulation.network.heal();
  await cluster.until("the repetition", () => starts === 2);
});
