/** `close({ graceMs, waitFor })` of a Clerk and a ShardClerk. The invariants are those of `graceful_close.ts`. */
import { assert, assertEquals } from "@std/assert";
import { cronCoordinator, oncePerTick } from "../../../../kv/adapters/mod.ts";
import { Clerk, ClerkError, KvServer, Lock, ShardClerk } from "../../../../mod.ts";
import { queueName } from "../../../simulation/queues/store.ts";
import { captureWarnings } from "../../../support/warnings.ts";
import { assertBetween, never, test, testBoth, type World } from "../queue/world.ts";

const untilAborted = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
const codeOf = (call) => call.then(() => "ok", ({ code }) => code);

/** Closes the Clerk on the machine "w1", and returns how many milliseconds that took. */
async function close(world: World, options): Promise<number> {
  const startMs = world.simulation.nowMs;
  await world.clerkOn("w1").close(options);
  // The difference of two virtual times has a rounding error.
  return Number((world.simulation.nowMs - startMs).toFixed(6));
}

/** Takes part in an election on "w1". Resolves once it leads. */
async function lead(world: World, work) {
  const started = Promise.withResolvers();
  const running = world.clerkOn("w1").election("e").run((lead) => {
    started.resolve(lead);
    return work(lead);
  });
  return { running, ...await started.promise };
}

const isLed = async (world: World) => await world.clerk.election("e").leader() !== null;

testBoth("a graceful close lets a running job finish, and claims no other", async (world, simulation) => {
  await world.add("a");
  world.work(() => simulation.sleep(2_000), { concurrency: 2 });
  const { signal } = await world.started(1);
  const closed = close(world, { graceMs: 5_000 });
  await world.add("b");
  world.work();
  assertBetween(await closed, 1_900, 2_100);
  assertEquals([world.attempts, signal.aborted, world.errors], [["a#1"], false, []]);
  await world.assertCounts({ waiting: 1 });
  assertEquals(await world.stored("workers/"), {});
  assertEquals(await codeOf(world.clerkOn("w1").get("k")), "closed");
});

testBoth("a graceful close hands back a job that outlasts the grace period", async (world) => {
  await world.add("a");
  world.work(never);
  const { signal } = await world.started(1);
  assertBetween(await close(world, { graceMs: 1_000 }), 1_000, 1_100);
  assertEquals(signal.reason.code, "closed");
  world.work(undefined, {}, "w2");
  await world.started(2);
  assertEquals([world.attempts, world.errors], [["a#1", "a#1"], []]);
});

testBoth("a graceful close hands a job back across a short outage", async (world, simulation) => {
  await world.add("a");
  world.work(never);
  await world.started(1);
  simulation.network.disconnect("w1", "hold");
  simulation.clock.after(700, () => simulation.network.reconnect("w1"));
  assertBetween(await close(world, { graceMs: -5 }), 700, 1_100);
  await world.assertCounts({ waiting: 1 });
});

test("during a graceful close, a worker keeps trying to store a job's ending", async (world, simulation) => {
  let refusals = 3;
  world.intercept("w1", "transaction", (call, request) => {
    if (!request.includes("@jobs") || refusals-- <= 0) return call();
    return Promise.reject(new ClerkError("overloaded", "planned"));
  });
  await world.add("a");
  world.work(() => simulation.sleep(500));
  await world.started(1);
  await close(world, { graceMs: 5_000 });
  await world.assertCounts({});
});

testBoth("calls work until waitFor has settled", async (world, simulation) => {
  const request = simulation.sleep(700).then(() => world.clerkOn("w1").put("late", "yes"));
  assertBetween(await close(world, { graceMs: 5_000, waitFor: request }), 700, 900);
  assertEquals(await world.clerk.get("late"), "yes");
});

testBoth("a waitFor that never settles costs the grace period", async (world) => {
  assertBetween(await close(world, { graceMs: 1_000, waitFor: never() }), 1_000, 1_050);
});

testBoth("a graceful close waits for a chain of calls, from the Clerk's first", async (world, simulation) => {
  const clerk = world.clerkOn("w1");
  simulation.network.disconnect("w1", "hold");
  const calls = (async () => {
    await clerk.put("k", "1");
    simulation.network.disconnect("w1", "hold");
    simulation.clock.after(1_000, () => simulation.network.reconnect("w1"));
    await clerk.append("k", "2");
  })();
  simulation.clock.after(1_000, () => simulation.network.reconnect("w1"));
  await Promise.all([close(world, { graceMs: 5_000 }), calls]);
  assertEquals(await world.clerk.get("k"), "12");
});

testBoth("a graceful close waits for an update, also while that sends nothing", async (world, simulation) => {
  const appendSlowly = (value) => simulation.sleep(100).then(() => `${value ?? ""}x`);
  // They conflict, so one also pauses before its next attempt.
  const clerks = ["w1", "w2"].map((machine) => world.clerkOn(machine));
  const updates = clerks.map((clerk) => codeOf(clerk.update("k", appendSlowly)));
  const [tookMs] = await Promise.all([close(world, { graceMs: 5_000 }), clerks[1].close({ graceMs: 5_000 })]);
  assertEquals([await Promise.all(updates), await world.clerk.get("k")], [["ok", "ok"], "xx"]);
  assertBetween(tookMs, 100, 500);
});

testBoth("a graceful close waits for a claimed tick of a schedule", async (world, simulation) => {
  const clerk = world.clerkOn("w1");
  const tick = oncePerTick(clerk, "report", () => simulation.sleep(1_000).then(() => clerk.put("report", "sent")))();
  assertBetween(await close(world, { graceMs: 5_000 }), 1_000, 1_200);
  await tick;
  assertEquals(await world.clerk.get("report"), "sent");
});

for (const graceMs of [0, 5_000]) {
  testBoth(`a tick that awaits the close holds it until the deadline: ${graceMs} ms`, async (world) => {
    const started = Promise.withResolvers<void>();
    const closed = Promise.withResolvers<void>();
    const tick = oncePerTick(world.clerkOn("w1"), "stop", () => {
      started.resolve();
      return closed.promise;
    })();
    await started.promise;
    assertBetween(await close(world, { graceMs }), graceMs, graceMs + 100);
    closed.resolve();
    await tick;
  });
}

testBoth("a graceful close waits for a tick that has closed another Clerk", async (world, simulation) => {
  const clerk = world.clerkOn("w1");
  const tick = oncePerTick(clerk, "report", async () => {
    await world.clerkOn("w2").close({ graceMs: 5_000 });
    await simulation.sleep(1_000);
    await clerk.put("report", "sent");
  })();
  await Promise.all([tick, close(world, { graceMs: 5_000 })]);
  assertEquals(await world.clerk.get("report"), "sent");
});

testBoth("a graceful close does not wait for a claim that a program has made itself", async (world) => {
  assert(await cronCoordinator(world.clerkOn("w1")).shouldRun(`report:${new Date(0).toISOString()}`, 86_400_000));
  assertBetween(await close(world, { graceMs: 5_000 }), 0, 100);
});

const pendingCalls = {
  "tryAcquire()": (clerk) => new Lock(clerk, "l").tryAcquire(),
  "release()": (_clerk, held) => held.release(),
  "lease()": (clerk) => clerk.lease().then(({ id }) => clerk.put("k", "v", { lease: id })),
  "status()": (clerk, _held, world) => clerk.status(world.store.cluster.addresses[0]),
  "snapshot() or configuration()": (clerk) => clerk.configuration?.() ?? Array.fromAsync(clerk.snapshot()),
};

for (const [name, call] of Object.entries(pendingCalls)) {
  testBoth(`a graceful close waits for a pending ${name}`, async (world, simulation) => {
    const clerk = world.clerkOn("w1");
    const held = await clerk.lock("held");
    simulation.network.disconnect("w1", "hold");
    simulation.clock.after(900, () => simulation.network.reconnect("w1"));
    const outcome = codeOf(call(clerk, held, world));
    assertBetween(await close(world, { graceMs: 5_000 }), 900, 1_500);
    assertEquals(await outcome, "ok");
  });
}

test("a graceful close does not wait for a snapshot that nobody reads", async (world) => {
  await world.clerk.put("k", "v");
  await world.clerkOn("w1").snapshot().next();
  assertBetween(await close(world, { graceMs: 5_000 }), 0, 100);
});

const loop = (items) => Array.fromAsync(items);

/** What a program leaves in the background. Each waits until its Clerk closes. */
const backgroundWaits = {
  watch: (clerk) => loop(clerk.watch({ prefix: "k" })),
  watchJson: (clerk) => loop(clerk.watchJson({ key: "k" })),
  follow: (clerk) => loop(clerk.follow("k")),
  mirror: (clerk) => clerk.mirror({ prefix: "k" }, { timeoutMs: Infinity }),
  observe: (clerk) => loop(clerk.election("e").observe()),
  lock: (clerk) => clerk.lock("l"),
  drained: (clerk) => clerk.queue(queueName).drained(),
};

testBoth("waits without a timeout fail as a graceful close returns, and not before", async (world, simulation) => {
  const clerk = world.clerkOn("w1");
  await world.add("a");
  await world.clerk.lock("l");
  await clerk.put("k", "1");
  const ends = {};
  const start = (name, wait) => wait(clerk).catch(({ code }) => ends[name] = [code, simulation.nowMs]);
  const { mirror, ...others } = backgroundWaits;
  for (const [name, wait] of Object.entries(others)) start(name, wait);
  await simulation.sleep(500);
  // Without answers, the mirror stays pending, and the Clerk takes its time to close.
  simulation.network.disconnect("w1", "hold");
  start("mirror", mirror);
  await close(world, { graceMs: 100 });
  const expected = Object.keys(backgroundWaits).map((name) => [name, ["closed", simulation.nowMs]]);
  assertEquals(ends, Object.fromEntries(expected));
});

testBoth("a graceful close aborts elected work, and resigns once that has returned", async (world, simulation) => {
  const { running, signal } = await lead(world, (lead) => untilAborted(lead).then(() => simulation.sleep(1_500)));
  const closed = close(world, { graceMs: 5_000 });
  assertEquals(signal.reason.code, "closed");
  await simulation.sleep(1_400);
  assert(await isLed(world));
  assertBetween(await closed, 1_500, 1_600);
  assert(!await isLed(world));
  await running;
});

testBoth("a graceful close releases no lock or leadership whose work may still run", async (world) => {
  const held = await world.clerkOn("w1").lock("l");
  await lead(world, never);
  assertBetween(await close(world, { graceMs: 1_000 }), 1_000, 3_000);
  assertEquals([await isLed(world), held.signal.aborted], [true, true]);
  assertEquals((await world.clerk.lockState("l")).token, held.token);
});

test("a lead() in the background ends with a graceful close, and does not crash the program", async (world) => {
  const election = world.clerkOn("w1").election("e");
  const work = ({ signal }) => untilAborted({ signal }).then(() => signal.throwIfAborted());
  const leads = [election.lead(work), election.lead(work)];
  await world.until(() => isLed(world));
  await close(world, { graceMs: 100 });
  // The simulation fails at a rejection that is still unhandled then.
  await world.simulation.sleep(1_000);
  assertEquals((await Promise.all(leads.map(codeOf))).sort(), ["closed", "lockLost"]);
});

testBoth("without a majority, a graceful close keeps its bound", async (world, simulation) => {
  await world.add("a");
  world.work(never);
  await world.started(1);
  await lead(world, untilAborted);
  const clerk = world.clerkOn("w1");
  await world.clerk.lock("l");
  const waiting = codeOf(clerk.lock("l"));
  await simulation.sleep(100);
  simulation.network.disconnect("w1");
  const writing = codeOf(clerk.put("k", "v"));
  assertBetween(await close(world, { graceMs: 1_000, waitFor: never() }), 2_000, 3_000);
  assertEquals([await waiting, await writing], ["closed", "unknown"]);
});

testBoth("without a majority, an idle client does not use its grace period", async (world, simulation) => {
  await world.add("a");
  world.work();
  await world.drained();
  await lead(world, untilAborted);
  simulation.network.disconnect("w1");
  assertBetween(await close(world, { graceMs: 8_000 }), 500, 1_000);
});

testBoth("without a majority, an election's observer does not use the grace period", async (world, simulation) => {
  const observer = world.clerkOn("w1").election("e").observe();
  await observer.next();
  const next = codeOf(observer.next());
  simulation.network.disconnect("w1");
  await simulation.sleep(500);
  assertBetween(await close(world, { graceMs: 8_000 }), 500, 1_000);
  assertEquals(await next, "closed");
});

test("a worker does not delay a graceful close with its last sweep", async (world, simulation) => {
  world.work(undefined, { concurrency: 1 });
  await world.until(async () => Object.keys(await world.stored("workers/")).length > 0);
  // The worker's farewell gets through, but not the read that follows it.
  world.intercept("w1", "range", (call) => {
    simulation.network.disconnect("w1");
    return call();
  });
  assertBetween(await close(world, { graceMs: 8_000 }), 500, 1_000);
});

testBoth("a plain close and a disposal wait for a graceful close", async (world, simulation) => {
  await world.add("a");
  world.work(() => simulation.sleep(1_000));
  await world.started(1);
  const clerk = world.clerkOn("w1");
  void clerk.close({ graceMs: 5_000 });
  await Promise.race([clerk.close(), clerk[Symbol.asyncDispose]()]);
  await world.assertCounts({});
});

testBoth("of several deadlines, the earliest counts", async (world) => {
  const closes = [5_000, 300, 2_000].map((graceMs) => close(world, { graceMs, waitFor: never() }));
  for (const tookMs of await Promise.all(closes)) assertBetween(tookMs, 300, 350);
});

testBoth("without graceMs, a close is immediate", async (world) => {
  using warnings = captureWarnings();
  const plain = [undefined, {}, { graceMs: undefined }, { graceMs: null }];
  for (const [at, options] of plain.entries()) {
    const clerk = world.clerkOn(`plain${at}`);
    const held = await clerk.lock(`l${at}`);
    const closed = clerk.close(options);
    assert(held.signal.aborted);
    await closed;
    const startMs = world.simulation.nowMs;
    await clerk.close({ graceMs: 5_000, waitFor: never() });
    assertEquals(world.simulation.nowMs, startMs);
  }
  assertEquals(warnings.lines, []);
});

// Mocha and Jest pass a `done` callback to a hook that declares a parameter, and then refuse its promise.
Deno.test("close() declares no parameter, so that it can be a test runner's hook", () => {
  assertEquals([Clerk, ShardClerk, KvServer].map(({ prototype }) => prototype.close.length), [0, 0, 0]);
});
