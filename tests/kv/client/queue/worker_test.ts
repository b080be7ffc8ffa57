/** A worker's slots, its close, its death and outages. */
import { assert, assertEquals, assertMatch, assertThrows } from "@std/assert";
import { ClerkError, type QueueJob } from "../../../../kv/mod.ts";
import { settlesWithin } from "../../../simulation/checks/healing_context.ts";
import { assertBetween, fail, never, numbers, test, testBoth } from "./world.ts";
import { slow } from "../../../support/slow.ts";

const brief = { leaseMs: 500, backoffMs: 0 };
const untilAborted = ({ signal }: QueueJob) => new Promise((resolve) => signal.addEventListener("abort", resolve));

test("a worker claims one job for each slot", async (world, simulation) => {
  await world.add(...numbers(5));
  world.work(never, { concurrency: 3, jobTimeoutMs: Infinity });
  await simulation.sleep(500);
  await world.assertCounts({ running: 3, waiting: 2 });
});

test("unacknowledged completions are bounded, and close() waits for them", async (world, simulation) => {
  const gate = Promise.withResolvers<void>();
  world.intercept("w1", "transaction", (call, request) => request.includes("@jobs") ? gate.promise.then(call) : call());
  await world.add(...numbers(10));
  const worker = world.work(undefined, { concurrency: 3 });
  await simulation.sleep(500);
  assert(!await settlesWithin(simulation, worker.close(), 500));
  gate.resolve();
  await worker.close();
  await world.assertCounts({ waiting: 4 });
});

test("close() keeps the claim of a long job, and then frees the lock", async (world, simulation) => {
  await world.add("long");
  const worker = world.work(() => simulation.sleep(2_000), { ...brief, concurrency: 2 });
  const { signal } = await world.started(1);
  const [lock] = Object.keys(await world.stored("workers/"));
  const closed = worker.close();
  await world.add("next");
  await simulation.sleep(100);
  world.work(undefined, brief, "w2");
  await closed;
  assertEquals(world.runs.map(({ id, machine }) => `${id} ${machine}`), ["long w1", "next w2"]);
  assertEquals([signal.aborted, world.errors, (await world.clerk.lockState(`{q}/@${lock}`)).token], [false, [], 0]);
  await world.assertCounts({});
});

slow(test)(
  "close() at any moment ends, and leaves no claim, although each job is retried",
  async (world, simulation) => {
    await world.add("a", "b");
    for (const afterMs of numbers(20)) {
      const worker = world.work(fail, { attempts: 9_999, backoffMs: 0 });
      await simulation.sleep(afterMs);
      assert(await settlesWithin(simulation, worker.close(), 100));
      assertEquals([await world.stored("running/"), await world.stored("workers/")], [{}, {}]);
    }
    assert(world.runs.length > 0);
  },
);

test("close() undoes a claim whose outcome was unknown", async (world) => {
  world.intercept("w1", "txn", (call) => Promise.resolve(call()).then(fail));
  await world.add("a");
  const before = await world.stored();
  const worker = world.work();
  await world.until(() => world.errors.length > 0);
  await worker.close();
  assertEquals(await world.stored(), before);
});

test("close() ends during an outage", async (world, simulation) => {
  await world.add("a");
  const worker = world.work(() => simulation.sleep(200), brief);
  await world.started(1);
  world.store.cluster.kill("n1");
  assert(await settlesWithin(simulation, worker.close(), 600));
});

testBoth("closing the Clerk aborts the jobs, and ends the worker", async (world, simulation) => {
  await world.add("a");
  const worker = world.work(untilAborted, { concurrency: 2 });
  await world.started(1);
  await world.clerkOn("w1").close();
  await simulation.sleep(500);
  assert(await settlesWithin(simulation, worker.close(), 1));
  assertMatch(world.errors.join("\n"), /^a: .*its client was closed$/);
  assertEquals(assertThrows(() => world.work(), ClerkError, "start the worker").code, "closed");
});

testBoth("a later worker fails the attempts of dead ones, and deletes their keys", async (world, simulation) => {
  await world.add(...numbers(35));
  world.work(never, { ...brief, concurrency: 35 }, "busy");
  await world.started(35);
  world.work(never, brief, "idle");
  await simulation.sleep(400);
  for (const name of ["busy", "idle"]) simulation.process(name).kill();
  const diedMs = simulation.nowMs;
  const worker = world.work(undefined, { ...brief, attempts: 1 });
  await world.drained();
  assertBetween(simulation.nowMs - diedMs, 300, 1_000);
  await world.until(async () => Object.keys(await world.stored("workers/")).length === 1);
  await worker.close();
  const error = "its worker died or lost its lease";
  assertEquals(Object.values(await world.stored("failed/")), Array(35).fill(`000001,1 ${error}`));
  assertEquals([world.errors.length, world.errors[0]], [35, `0: An attempt at job "0" has failed: ${error}`]);
});

test("a worker outlives an outage, and a handler that returns on the abort does not complete", async (world) => {
  await world.add("a");
  world.work((job) => job.attempt > 1 || untilAborted(job), brief);
  const { signal } = await world.started(1);
  world.store.cluster.kill("n1");
  await world.simulation.sleep(65_000);
  assertEquals(signal.reason.code, "lockLost");
  for (const pattern of [/^a: Lock .* is lost/m, /^worker: Lock .* is lost/m, /^worker: Cannot acquire/m]) {
    assertMatch(world.errors.join("\n"), pattern);
  }
  await world.store.cluster.start("n1");
  await world.drained();
  assertEquals(world.attempts, ["a#1", "a#2"]);
});

test("a handler that ignores the loss of the lock keeps its slot, and cannot complete", async (world, simulation) => {
  const gate = Promise.withResolvers<void>();
  await world.add("a");
  const worker = world.work(() => gate.promise, brief);
  const { complete } = await world.started(1);
  simulation.process("w1").pause();
  await simulation.sleep(1_000);
  simulation.process("w1").resume();
  await simulation.sleep(1_000);
  assertEquals(await complete(), false);
  assert(!await settlesWithin(simulation, worker.close(), 200));
  gate.resolve();
  await worker.close();
  await world.assertCounts({ waiting: 1 });
});

slow(test)("a worker claims nothing under a lock whose loss it has not noticed", async (world, simulation) => {
  world.work(undefined, brief);
  await simulation.sleep(50);
  const lock = `{q}/@${Object.keys(await world.stored("workers/"))[0]}`;
  assert(await world.clerk.releaseLock(lock, (await world.clerk.lockState(lock)).token));
  await world.add("a");
  await world.started(1);
  assertMatch(world.errors.join(), /is lost/);
});

for (const [attempts, neighbourAttempt] of [[2, 2], [4, 3]]) {
  slow(test)(
    `a job that kills its process spares its neighbours some of ${attempts} attempts`,
    async (world, simulation) => {
      await world.add("a", "poison", "b");
      const start = (life: number): unknown =>
        world.work(
          async ({ id }) => {
            await simulation.sleep(id === "poison" ? 50 : 100);
            if (id !== "poison") return;
            simulation.process(`w${life}`).kill();
            start(life + 1);
          },
          { ...brief, attempts, concurrency: 3 },
          `w${life}`,
        );
      start(1);
      await world.drained();
      assertEquals((await world.failed()).map(({ id }) => id), ["poison"]);
      assertEquals(world.runs.findLast(({ id }) => id === "a")?.attempt, neighbourAttempt);
      assertBetween(simulation.nowMs - world.runs[0]!.atMs, 0, 4_500);
    },
  );
}

for (const method of ["range", "txn"] as const) {
  test(`a worker pauses after each failed ${method}(), and recovers`, async (world, simulation) => {
    const endMs = simulation.nowMs + 2_000;
    world.intercept("w1", method, (call) => simulation.nowMs < endMs ? Promise.reject(new Error("no")) : call());
    await world.add("a");
    world.work();
    await world.started(1);
    assertBetween(world.errors.length, 4, 12);
  });
}

test("a worker that cannot watch polls", async (world, simulation) => {
  world.intercept("w1", "watch", fail);
  const reads = world.calls("range");
  world.work();
  await simulation.sleep(1_000);
  assertBetween(reads.length, 6, 16);
  await world.add("a");
  assert(await settlesWithin(simulation, world.started(1), 350));
});
