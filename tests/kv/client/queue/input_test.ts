/** Bad input is refused at the call, and input at the limits works. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { ClerkError, type JobWrites, step } from "../../../../kv/mod.ts";
import { fail, inQueueWorld, never, numbers, test, testBoth } from "./world.ts";
import { slow } from "../../../support/slow.ts";

const maxDataLength = 1024 * 1024 - 66;
const writes = (count: number) => ({
  compare: [{ key: "missing", absent: true }] as const,
  then: numbers(count - 1).map(() => step.increment("count")),
});

test("bad data, ids and options change nothing", async ({ queue, clerk }) => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const data of [undefined, 1n, NaN, fail, new Map(), cycle, "x".repeat(maxDataLength + 1)]) {
    assertEquals((await assertRejects(() => queue.add(data), ClerkError, "Cannot add the job")).code, "invalid");
  }
  for (const id of ["", "é".repeat(513), "\ud800", 7, null] as string[]) {
    await assertRejects(() => queue.add(0, { id }), Error, "id");
    await assertRejects(() => queue.retry(id), ClerkError, "Cannot retry the job: the id");
    await assertRejects(() => queue.remove(id), ClerkError, "Cannot remove the job: the id");
  }
  for (const delayMs of [NaN, Infinity, 315_360_000_001, "5"] as number[]) {
    await assertRejects(() => queue.add(0, { delayMs }), Error, "delayMs");
  }
  const advice = { delay: '"delayMs"', jobId: '"id"', idempotencyKey: '"id"', attempts: "work()", else: "result" };
  for (const [name, text] of Object.entries(advice)) {
    await assertRejects(() => queue.add(0, { [name]: 1 }), Error, text);
  }
  await assertRejects(() => queue.add(0, writes(9_993)), ClerkError, "9993 comparisons and writes; use at most 9992");
  assertEquals(await clerk.count(), 0);
});

test("bad names, and bad arguments of work() and complete()", async (world) => {
  for (const name of ["", "a/@b", "x".repeat(1_025), undefined] as string[]) {
    assertThrows(() => world.clerk.queue(name), ClerkError, "Cannot open the queue: the name");
  }
  assertThrows(() => world.queue.work(undefined as never), Error, "handler");
  const bad = {
    concurrency: [0, 1.5, 10_001],
    attempts: [0, 1_000_000],
    backoffMs: [-1, NaN],
    leaseMs: [99, 3_600_001],
    jobTimeoutMs: [0, NaN],
    onError: [1],
    timeoutMs: [1],
    signal: [AbortSignal.abort()],
  };
  for (const [name, values] of Object.entries(bad)) {
    for (const value of values) assertThrows(() => world.queue.work(fail, { [name]: value }), Error, name);
  }
  await world.add("a");
  world.work(never);
  const { complete } = await world.started(1);
  await assertRejects(() => complete(writes(9_993)), ClerkError, "Cannot complete the job: there are 9993");
  await assertRejects(() => complete({ else: [] } as never), Error, "result");
});

test("each call obeys its signal", async ({ queue }) => {
  const options = { signal: AbortSignal.abort() };
  const calls = [queue.add(0, options), queue.counts(options), queue.retry("a", options), queue.remove("a", options)];
  const codes = [...calls, queue.failed(options).next()].map((call) => call.catch(({ code }) => code));
  assertEquals(await Promise.all(codes), Array(5).fill("aborted"));
});

slow.test("queue: input at the limits works", () =>
  inQueueWorld(async (world) => {
    await world.store.cluster.stop("n1");
    await world.store.cluster.start("n1", { quotaBytes: 2 ** 22 });
    await world.simulation.sleep(2_000);
    const queue = world.clerk.queue<string>("n".repeat(1_024));
    await queue.add("x".repeat(maxDataLength), { id: "i".repeat(1_024), ...writes(9_992) });
    await queue.add("", { delayMs: 315_360_000_000 });
    const options = { concurrency: 10_000, attempts: 999_999, leaseMs: 3_600_000 };
    queue.work(({ data, complete }) => data.length === maxDataLength && complete(writes(9_992)), options);
    await world.until(async () => await world.clerk.get("count") === "19982");
    assertEquals(await queue.counts(), { waiting: 0, delayed: 1, running: 0, failed: 0 });
  }));

testBoth("errors of add() and complete() give the position among the caller's writes", async (world) => {
  await world.add("a");
  world.work(never);
  const { complete } = await world.started(1);
  const add = (options: JobWrites) => world.queue.add(0, options);
  const faults = [
    [step.increment("{q}text"), "notANumber"],
    [step.put("{q}text", 5 as never), "invalid"],
    [{ kind: "typo", key: "{q}text" } as never, "invalid"],
  ] as const;
  for (const [fault, code] of faults) {
    const then = [step.put("{q}text", "x"), fault];
    for (const options of [{ then }, { then, compare: [{ key: "{q}text", version: 0 }] }]) {
      for (const call of [add, complete]) {
        const error = await assertRejects(() => call(options), ClerkError, ": operation 1: ");
        assertEquals(error.code, code);
      }
    }
  }
});
