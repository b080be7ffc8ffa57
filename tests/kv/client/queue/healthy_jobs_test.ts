/** An outage, a poison job or a neighbour that blocks costs a healthy job nothing. */
import { assert, assertEquals } from "@std/assert";
import { ClerkError, type QueueJob, type RunningJob, step } from "../../../../kv/mod.ts";
import { countWork } from "../../../../raft/common/hooks/work.ts";
import { settlesWithin } from "../../../simulation/checks/healing_context.ts";
import { slow } from "../../../support/slow.ts";
import { assertBetween, inQueueWorld, never, numbers, test, testBoth, type World } from "./world.ts";

const then = [step.increment("{q}done")];

/** A job's id says how it ends. */
const endings: Record<string, (job: RunningJob) => unknown> = {
  returns: () => {},
  completes: (job) => job.complete({ then }),
  postpones: (job) => job.postpone(3_600_000),
  fails: (job) => job.fail(new Error("rejected")),
};

for (const outageMs of [12_000, 21_000, 95_000]) {
  const name = `jobs that end in an outage of ${outageMs} ms are stored afterwards, before any worker's sweep`;
  slow.test(`queue: ${name}`, () =>
    inQueueWorld(async (world, simulation) => {
      const outage = Promise.withResolvers<void>();
      for (const [at, id] of Object.keys(endings).entries()) {
        await world.add(id);
        world.work((job) => outage.promise.then(() => endings[job.id]!(job)), { attempts: 1 }, `w${at}`);
        await world.started(at + 1);
      }
      world.work(never, {}, "idle");
      await simulation.sleep(500);
      world.store.cluster.kill("n1");
      outage.resolve();
      await simulation.sleep(outageMs);
      await world.store.cluster.start("n1");
      world.work(never, {}, "new");
      await world.queue.drained();
      assertEquals(await world.failed(), [{ id: "fails", data: "fails", attempts: 1, error: "rejected" }]);
      assertEquals([await world.clerk.get("{q}done"), world.runs.length], ["1", 4]);
      assertEquals(Object.values(await world.stored("queued/")), ["000000,0"]);
    }));
}

slow(test)("a sweep gives a worker whose lock is free a moment to reconnect", async (world, simulation) => {
  await world.add("a");
  world.work(() => simulation.network.disconnect("w1", "hold"), { attempts: 1 });
  await world.started(1);
  world.intercept("sweeps", "lockState", async (call) => {
    const state = await call() as { token: number };
    if (state.token === 0) simulation.clock.after(100, () => simulation.network.reconnect("w1"));
    return state;
  });
  world.work(never, { attempts: 1 }, "sweeps");
  await world.drained();
  assertEquals(await world.failed(), []);
});

test("during an outage, the completion of a finished job is nearly always in flight", async (world, simulation) => {
  await world.add("a");
  const writes = world.calls("transaction");
  world.work(() => world.store.cluster.kill("n1"), { leaseMs: 1_000 });
  await simulation.sleep(22_000);
  assertBetween(writes.filter((text) => text.includes("@running/")).length, 20, 22);
});

test("a worker stores a finished job before it sweeps its own former claims", async (world, simulation) => {
  const gate = Promise.withResolvers<void>();
  world.intercept(
    "w1",
    "transaction",
    (call, text) => /"delete","key":"[^"]*@jobs/.test(text) ? gate.promise.then(call) : call(),
  );
  await world.add("a");
  world.work(undefined, { leaseMs: 500, attempts: 1 });
  await world.started(1);
  simulation.process("w1").pause();
  await simulation.sleep(1_000);
  simulation.process("w1").resume();
  await simulation.sleep(3_000);
  gate.resolve();
  await world.drained();
  assertEquals(await world.failed(), []);
});

test("complete() does not return false if an earlier try of it may have committed", async (world, simulation) => {
  await world.add("a");
  world.work(never, { leaseMs: 500 });
  const { complete } = await world.started(1);
  world.intercept("w1", "transaction", async (call, text) => {
    const result = await call();
    if (!text.includes("{q}done") || !result) return result;
    simulation.network.disconnect("w1");
    await simulation.sleep(1_000);
    simulation.network.reconnect("w1");
    throw new ClerkError("unknown", "no answer");
  });
  assertEquals(await complete({ then }).catch(({ code }) => code), "unknown");
  assertEquals(await world.clerk.get("{q}done"), "1");
});

test("a close ends a complete() that waits for the end of an outage", async (world, simulation) => {
  await world.add("a");
  const worker = world.work(never, { leaseMs: 500 });
  const { complete } = await world.started(1);
  world.store.cluster.kill("n1");
  const completion = complete({ then }).catch(() => {});
  assert(!await settlesWithin(simulation, completion, 5_000));
  assert(await settlesWithin(simulation, Promise.all([worker.close({ graceMs: 0 }), completion]), 700));
});

test(
  "a job that was claimed, but not started before the lock was lost, keeps its attempt",
  async (world, simulation) => {
    let claims = 0;
    world.intercept("w1", "txn", async (call) => {
      const result = await call();
      if (++claims > 1) return result;
      simulation.network.disconnect("w1");
      await simulation.sleep(600);
      simulation.network.reconnect("w1");
      return result;
    });
    await world.add("a");
    world.work(undefined, { leaseMs: 500, attempts: 1 });
    await world.drained();
    assertEquals([claims, world.attempts], [2, ["a#1"]]);
  },
);

slow(test)("a job that kills its process spares the jobs of other queues", async (world, simulation) => {
  await world.clerk.queue("thumbnails").add(0, { id: "poison" });
  await world.add("healthy");
  const options = { leaseMs: 500, backoffMs: 0, onError() {} };
  function start(life: number): void {
    world.work(() => simulation.sleep(2_000), options, `w${life}`);
    world.store.clerk(`w${life}`).queue("thumbnails").work(async () => {
      await simulation.sleep(700);
      simulation.process(`w${life}`).kill();
      start(life + 1);
    }, options);
  }
  start(1);
  await world.drained();
  assertEquals([world.attempts, await world.failed()], [["healthy#1", "healthy#2", "healthy#3"], []]);
  await world.until(async () => (await world.clerk.queue("thumbnails").counts()).failed === 1);
});

/** Adds a job that has seen two workers die. */
async function addSuspect({ clerk }: World, name: string): Promise<void> {
  await clerk.queue(name).add(0);
  for await (const { key } of clerk.scan({ prefix: `${name}/@queued/` })) await clerk.put(key, "000002,2");
}

for (const event of ["ends", "is handed back", "loses its Clerk"]) {
  test(`a suspect starts as soon as that of another queue ${event}`, async (world, simulation) => {
    for (const name of ["other", "{q}"]) await addSuspect(world, name);
    const clerk = world.store.clerk("w1");
    const gate = Promise.withResolvers<void>();
    const worker = clerk.queue("other").work(() => gate.promise, { onError() {} });
    await simulation.sleep(100);
    world.work();
    await simulation.sleep(1_000);
    assertEquals(world.runs, []);
    if (event === "ends") gate.resolve();
    else await (event === "is handed back" ? worker.close({ graceMs: 0 }) : clerk.close());
    assert(await settlesWithin(simulation, world.started(1), 100));
  });
}

testBoth("onError gets the job of a dead worker, which it cannot complete", async (world, simulation) => {
  await world.queue.add({ to: "ada" }, { id: "a" });
  world.work(never, { leaseMs: 500 }, "dies");
  await world.started(1);
  simulation.process("dies").kill();
  const { signal, complete, ...job } = await new Promise<QueueJob>((resolve) => {
    world.work(never, { leaseMs: 500, onError: (_error, job) => resolve(job!) });
  });
  assertEquals(job, { id: "a", data: { to: "ada" }, attempt: 1 });
  assertEquals([signal.reason.code, await complete({ then })], ["lockLost", false]);
});

test(
  "a dead worker's job without a record is kept as failed, and does not stop the sweep",
  async (world, simulation) => {
    await world.add("broken", "healthy");
    world.work(never, { leaseMs: 500, concurrency: 2 }, "dies");
    await world.started(2);
    simulation.process("dies").kill();
    await world.clerk.delete("{q}/@jobs/broken");
    world.work(undefined, { leaseMs: 500, backoffMs: 0 });
    await world.drained();
    const error = "its worker died or lost its lease";
    assertEquals(await world.failed(), [{ id: "broken", data: undefined, attempts: 1, error }]);
    assertEquals(world.attempts.slice(2), ["healthy#2"]);
    assertEquals(world.errors.toSorted(), [
      `healthy: An attempt at job "healthy" has failed: ${error}`,
      `worker: An attempt at job "broken" has failed: ${error}`,
    ]);
  },
);

/** In these tests, `countWork(1000 * ms)` blocks the event loop. */
const costly = { cost: { unitMs: 0.001, maxTurnUnits: Infinity } };

for (const leaseMs of [1_000, 60_000]) {
  slow.test(`queue: handlers that block under a lease of ${leaseMs} ms cost no worker of their process its lock`, () =>
    inQueueWorld(
      async (world) => {
        const errors: unknown[] = [];
        world.clerkOn("w1").queue("other").work(never, { leaseMs: 1_000, onError: (error) => errors.push(error) });
        await world.add(...numbers(16));
        world.work(() => countWork(1_000 * 400), { concurrency: 8, leaseMs });
        await world.drained();
        assertEquals([world.runs.length, world.errors, errors], [16, [], []]);
      },
      false,
      costly,
    ));
}

slow.test("queue: a renewal that cannot succeed delays other workers by at most what their handlers block", () =>
  inQueueWorld(
    async (world, simulation) => {
      const cutOff = world.store.clerk("w1");
      cutOff.renewLock = never;
      cutOff.queue("other").work(never, { leaseMs: 60_000 });
      await simulation.sleep(30_000);
      await world.add(...numbers(20));
      world.work(() => countWork(1_000 * 10), { concurrency: 20 });
      assertBetween((await world.started(20)).atMs - world.runs[0]!.atMs, 190, 450);
    },
    false,
    costly,
  ));
