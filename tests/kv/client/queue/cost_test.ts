/** How workers share the jobs, and how many calls they need. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../../../support/slow.ts";
import { assertBetween, inQueueWorld, never, numbers, test } from "./world.ts";

const eight = numbers(8).map((at) => `w${at}`);

slow.test("queue: eight workers need at most 1.2 claims for each job of a backlog", () =>
  inQueueWorld(async (world) => {
    const claims = world.calls("txn", eight);
    await world.add(...numbers(1_500));
    for (const machine of eight) world.work(undefined, { concurrency: 8 }, machine);
    await world.drained();
    assertBetween(claims.length / 1_500, 1, 1.2);
  }));

slow(test)("eight idle workers share the jobs, with one claim for each", async (world, simulation) => {
  const claims = world.calls("txn", eight);
  for (const machine of eight) {
    world.work(undefined, { concurrency: 8 }, machine);
    await simulation.sleep(50);
  }
  await world.add(...numbers(80).map((at) => `${at} of 80`));
  await world.drained();
  assertBetween(claims.length / 80, 1, 1.2);
  assertEquals(new Set(world.runs.map(({ machine }) => machine)).size, 8);
});

test(
  "workers that start together announce themselves a few times, not once for each other",
  async (world, simulation) => {
    const writes = world.calls("transaction");
    for (const _ of numbers(12)) world.work();
    await simulation.sleep(400);
    assertBetween(writes.length, 2 * 12, 4 * 12);
    assertEquals(Object.keys(await world.stored("workers/")).length, 12);
  },
);

test("a worker answers again for those that start while its answer is in flight", async (world, simulation) => {
  world.work();
  await simulation.sleep(100);
  const reply = Promise.withResolvers<void>();
  world.intercept("w1", "transaction", (call) => Promise.all([call(), reply.promise]).then(([result]) => result));
  const writes = world.calls("transaction");
  for (const machine of ["w2", "w3", "w4"]) {
    world.work(undefined, {}, machine);
    await simulation.sleep(100);
  }
  reply.resolve();
  await simulation.sleep(100);
  assertEquals(writes.length, 2);
});

for (const [state, maxWaitMs] of [["busy", 20], ["closed", 20], ["dead", 100]] as const) {
  test(`the share of a ${state} worker starts within ${maxWaitMs} ms`, async (world, simulation) => {
    await world.add("first");
    const other = world.work(() => state === "busy" && never(), {}, "other");
    await world.started(1);
    world.work();
    await simulation.sleep(400);
    if (state === "closed") await other.close();
    if (state === "dead") simulation.process("other").kill();
    for (const at of numbers(8)) {
      await world.queue.add(at);
      const addedMs = simulation.nowMs;
      assertBetween((await world.started(at + 2)).atMs - addedMs, 0, maxWaitMs);
    }
  });
}

test("a busy worker neither reads nor watches the jobs, and takes a share again later", async (world, simulation) => {
  const gate = Promise.withResolvers<void>();
  await world.add("long");
  world.work(() => gate.promise);
  await simulation.sleep(400);
  const bytes = simulation.network.bytesSent("n1", "w1");
  await world.add(...numbers(20));
  await simulation.sleep(100);
  assertBetween(simulation.network.bytesSent("n1", "w1") - bytes, 0, 100);
  assertEquals(await world.stored("workers/"), {});
  gate.resolve();
  await world.drained();
  await simulation.sleep(400);
  assertEquals(Object.values(await world.stored("workers/")), [""]);
});

slow(test)("a worker reads one page of a long queue, and needs two writes for each job", async (world, simulation) => {
  await Promise.all(numbers(400).map((at) => world.queue.add(at, { delayMs: at % 2 * 60_000 })));
  const claims = world.calls("txn");
  const ends = world.calls("transaction");
  world.work(({ complete }) => world.runs.length < 10 ? complete() : never());
  await world.started(10);
  assertBetween(simulation.network.bytesSent("n1", "w1"), 0, 5_000);
  assertEquals([claims.length, ends.filter((request) => request.includes("@running")).length], [10, 9]);
});

test("a worker repeats a failed announcement once", async (world, simulation) => {
  let announcements = 0;
  world.intercept("w1", "transaction", (call, request) => {
    if (!request.includes('"new"')) return call();
    announcements++;
    return announcements === 1 ? Promise.reject(new Error("no")) : call();
  });
  world.work();
  await simulation.sleep(16_000);
  assertEquals(announcements, 2);
});

slow(test)(
  "an idle worker writes no key, and does not read the claims of living workers",
  async (world, simulation) => {
    await world.add(...numbers(100));
    world.work(never, { concurrency: 100 }, "other");
    await world.started(100);
    world.work();
    await simulation.sleep(500);
    const writes = world.calls("transaction", ["w1", "other"]);
    await simulation.sleep(11_000);
    assert(writes.length === 0, writes[0]);
    assertBetween(simulation.network.bytesSent("n1", "w1"), 0, 4_000);
  },
);

slow(test)("workers keep their shares on a slow disk", async (world, simulation) => {
  const machines = eight.slice(0, 3);
  const claims = world.calls("txn", machines);
  await world.add(...numbers(150));
  const { disk } = simulation.process("n1");
  disk.profile = { ...disk.profile, sync: { minMs: 150, maxMs: 300 } };
  for (const machine of machines) world.work(undefined, { concurrency: 4 }, machine);
  await world.drained();
  assertBetween(claims.length / 150, 1, 1.5);
});

test("of a burst of adds, one reads the last stamp, also in a queue's first burst", async (world) => {
  const reads = world.calls("txn", ["app"]);
  await world.add(...numbers(50));
  assertEquals(reads.length, 1);
});
