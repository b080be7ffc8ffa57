/** Adding, ordering, counting, retrying and removing jobs. */
import { assert, assertEquals } from "@std/assert";
import { step } from "../../../../kv/mod.ts";
import { assertBetween, fail, never, numbers, test, testBoth } from "./world.ts";
import { slow } from "../../../support/slow.ts";

testBoth("add() commits the job and its writes, or neither", async (world) => {
  const { queue, clerk } = world;
  const then = [step.increment("{q}adds")];
  const compare = [{ key: "{q}adds", absent: true }] as const;
  assertEquals(await queue.add({ to: ["é", null] }, { id: "a", compare, then }), "a");
  const before = await world.stored();
  assertEquals(await queue.add(2, { id: "a", then }), null);
  assertEquals(await queue.add(3, { compare, then }), null);
  assertEquals([await world.stored(), await clerk.get("{q}adds")], [before, "1"]);
  const worker = world.work();
  await world.drained();
  assertEquals(await queue.add(null, { id: "a" }), "a");
  await world.drained();
  await worker.close();
  assertEquals(world.runs.map(({ data }) => data), [{ to: ["é", null] }, null]);
  assertEquals([world.attempts, world.errors, await world.stored()], [["a#1", "a#1"], [], {}]);
});

for (const delayMs of [0, 100]) {
  test(`jobs of one millisecond keep their order, with a delay of ${delayMs} ms`, async (world) => {
    const ids = await Promise.all(numbers(40).map((at) => world.clerk.queue("{q}").add(at, { delayMs })));
    world.work();
    await world.drained();
    assertEquals(world.runs.map(({ id }) => id), ids);
  });
}

test("waiting jobs start in the order in which they became due", async (world, simulation) => {
  await world.queue.add(0, { id: "a", delayMs: 300 });
  await world.queue.add(0, { id: "b", delayMs: 100 });
  await world.add("c");
  await simulation.sleep(200);
  await world.add("d");
  await world.assertCounts({ waiting: 3, delayed: 1 });
  await simulation.sleep(200);
  world.work();
  await world.drained();
  assertEquals(world.attempts, ["c#1", "b#1", "d#1", "a#1"]);
});

testBoth("an idle worker starts each job when it is due", async (world, simulation) => {
  world.work();
  await world.queue.add(0, { delayMs: 86_400_000 });
  for (const [at, delayMs] of [0, 700, 0, 0.5].entries()) {
    if (at === 2 && world.store.isSharded) await world.store.move();
    await simulation.sleep(1_000);
    const dueMs = simulation.nowMs + delayMs;
    await world.queue.add(0, { delayMs });
    assertBetween((await world.started(at + 1)).atMs - dueMs, 0, 100);
  }
});

test("a clock that is set back changes neither the order nor later delays", async (world, simulation) => {
  const { time } = simulation.process("app");
  time.jumpWall(3_600_000);
  const adding = world.add("c");
  time.jumpWall(-3_600_000);
  await Promise.all([adding, world.add("b"), world.queue.add(0, { id: "a", delayMs: 500 })]);
  world.work();
  await world.drained();
  assertEquals(world.attempts, ["c#1", "b#1", "a#1"]);
});

for (const delayMs of [0, 1]) {
  slow(test)(
    `a job from a clock that is ahead is not held back by jobs with a delay of ${delayMs} ms`,
    async (world) => {
      world.simulation.process("ahead").time.jumpWall(3_600_000);
      await world.clerkOn("ahead").queue("{q}").add(0, { id: "ahead" });
      const add = () => world.queue.add(0, { delayMs });
      await Promise.all(numbers(20).map(add));
      world.work(add);
      await world.started(50);
      assert(world.attempts.includes("ahead#1"));
    },
  );
}

test("an idle worker notices that its clock was set", async (world, simulation) => {
  await world.queue.add(0, { delayMs: 3_600_000 });
  world.work();
  await simulation.sleep(100);
  simulation.process("w1").time.jumpWall(3_600_000);
  const setMs = simulation.nowMs;
  assertBetween((await world.started(1)).atMs - setMs, 0, 5_000);
});

testBoth("counts(), retry() and remove() know each state", async (world) => {
  const { queue } = world;
  await world.add("failed", "running", "waiting");
  await queue.add(0, { id: "delayed", delayMs: 60_000 });
  world.work(({ id }) => id === "failed" ? fail() : never(), { attempts: 1 });
  await world.started(2);
  await world.assertCounts({ waiting: 1, delayed: 1, running: 1, failed: 1 });
  const ids = ["failed", "waiting", "delayed", "running"];
  for (const id of ids) assertEquals(await queue.add(0, { id }), null);
  for (const id of [...ids.slice(1), "none"]) assertEquals(await queue.retry(id), false);
  assertEquals(await Promise.all([...ids, "none"].map((id) => queue.remove(id))), [true, true, true, false, false]);
  await world.assertCounts({ running: 1 });
  assertEquals(Object.keys(await world.stored("jobs/")), ["jobs/running"]);
});

test("remove() finds a job during its backoff", async (world) => {
  await world.add("a");
  const worker = world.work(fail);
  await world.started(1);
  await worker.close();
  assertEquals(await Promise.all([world.queue.remove("a"), world.queue.remove("a")]), [true, false]);
  assertEquals(await world.stored(), {});
});

test("retry() queues a job once, with all its attempts, and cannot hide it from remove()", async (world) => {
  const { queue } = world;
  await world.add("a");
  const worker = world.work(fail, { attempts: 2, backoffMs: 0 });
  await world.drained();
  assertEquals(await Promise.all([queue.retry("a"), queue.retry("a")]), [true, false]);
  await world.drained();
  await worker.close();
  assertEquals(world.attempts, ["a#1", "a#2", "a#1", "a#2"]);
  assertEquals(await world.failed(), [{ id: "a", data: "a", attempts: 2, error: "planned" }]);
  assertEquals(await Promise.all([queue.retry("a"), queue.remove("a")]), [true, true]);
  assertEquals(await world.stored(), {});
});

test("failed() lists more than a page, ordered by id", async (world) => {
  await world.add(...numbers(40));
  world.work(fail, { attempts: 1, concurrency: 40 });
  await world.drained();
  assertEquals((await world.failed()).map(({ id }) => id), numbers(40).map(String).sort());
});

test("names and ids may contain slashes, and a name may be the prefix of another", async (world) => {
  const others = ["{q}/", "{q}/jobs", "{q}/queued/ready", "{q}2", "{q"].map((name) => world.clerk.queue(name));
  for (const other of others) await other.add(0, { id: "a" });
  const ids = ["/", "/@jobs/a", "a", "a/", "a/b", "😀 \n"];
  await world.add(...ids);
  world.work(fail, { attempts: 2, backoffMs: 1 });
  await world.drained();
  assertEquals(await world.failed(), ids.map((id) => ({ id, data: id, attempts: 2, error: "planned" })));
  for (const other of others) assertEquals(await other.counts(), { waiting: 1, delayed: 0, running: 0, failed: 0 });
});
