/** The ways in which an attempt ends. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ClerkError, step } from "../../../../kv/mod.ts";
import { assertBetween, fail, never, numbers, test, testBoth } from "./world.ts";

const then = [step.increment("{q}done")];
const holds = [{ key: "{q}flag", absent: true }] as const;
const fails = [{ key: "{q}flag", value: "set" }];

testBoth("complete() writes once, and can be repeated after a failed comparison", async (world) => {
  const results: boolean[] = [];
  await world.add("a");
  const worker = world.work(async ({ complete }) => {
    results.push(await complete({ compare: fails, then }));
    results.push(...await Promise.all([complete({ compare: holds, then }), complete({ then })]));
    results.push(await complete({ then }));
  });
  const { signal } = await world.started(1);
  await worker.close();
  assertEquals([results, signal.aborted], [[false, true, false, false], false]);
  assertEquals([await world.clerk.get("{q}done"), await world.stored(), world.errors], ["1", {}, []]);
});

test("returning after a complete() that fails does not complete the job, even without an await", async (world) => {
  await world.clerk.put("{q}done", "no number");
  await world.add("compare", "write");
  world.work(({ id, complete }) => void complete(id === "write" ? { then } : { compare: fails }), { attempts: 1 });
  await world.drained();
  const [compare, write] = await world.failed();
  assertEquals(compare?.error, "A comparison of complete() has failed");
  assertMatch(write!.error, /not a whole number/);
});

test("a throw after complete() is reported, and does not repeat the job", async (world) => {
  await world.add("a");
  const worker = world.work(({ complete }) => complete().then(fail));
  await world.started(1);
  await worker.close();
  assertEquals([await world.stored(), world.errors], [{}, ["a: planned"]]);
});

test("by default, a job has five attempts, and its backoff doubles from a second", async (world) => {
  await world.add("a");
  world.work(fail);
  await world.started(5);
  await world.drained();
  for (const [at, pauseMs] of [1_000, 2_000, 4_000, 8_000].entries()) {
    assertBetween(world.runs[at + 1]!.atMs - world.runs[at]!.atMs, pauseMs, 1.5 * pauseMs + 50);
  }
  assertEquals(await world.failed(), [{ id: "a", data: "a", attempts: 5, error: "planned" }]);
  assertEquals(world.errors, Array(5).fill("a: planned"));
});

for (const [backoffMs, hours] of [[1, 1], [7_200_000, 2]] as const) {
  test(`a backoff of ${backoffMs} ms ends its growth at ${hours} h, and has jitter`, async (world, simulation) => {
    await world.add(...numbers(30));
    for (const key of Object.keys(await world.stored("queued/"))) await world.clerk.put(`{q}/@${key}`, "002000,0");
    const worker = world.work(fail, { backoffMs, attempts: 9_999, concurrency: 30 });
    await world.started(30);
    await worker.close();
    const shares = Object.keys(await world.stored("queued/later/"))
      .map((key) => (Number(key.split("/")[2]) / 1000 - simulation.clock.wallMs()) / (hours * 3_600_000));
    assertBetween(Math.min(...shares), 0.999, 1.1);
    assertBetween(Math.max(...shares), 1.4, 1.5);
  });
}

test("a failed job keeps the start of whatever was thrown", async (world) => {
  const thrown = [undefined, "text", Object.create(null), new Error("x".repeat(2 ** 21)), "\ud800"];
  await world.add(...thrown.keys());
  world.work(({ id }) => Promise.reject(thrown[Number(id)]), { attempts: 1 });
  await world.drained();
  const errors = (await world.failed()).map(({ error }) => error);
  assertEquals(errors, ["undefined", "text", "an error without a message", "x".repeat(1_000), "\ufffd"]);
});

test("an attempt that times out frees its slot, and can end neither a later one nor a new job", async (world) => {
  await world.add("a");
  world.work(never, { jobTimeoutMs: 500, backoffMs: 0 });
  const first = await world.started(1);
  const second = await world.started(2);
  assertBetween(second.atMs - first.atMs, 500, 550);
  assertEquals(first.signal.reason.code, "timeout");
  assertEquals(world.errors, ["a: The job did not end within its jobTimeoutMs of 500"]);
  assertEquals([await first.complete({ then }), await second.complete()], [false, true]);
  await world.add("a");
  await world.started(3);
  assertEquals([await first.complete({ then }), await world.clerk.get("{q}done")], [false, ""]);
  await world.assertCounts({ running: 1 });
});

test("an attempt cannot complete between its timeout and the end of its claim", async (world) => {
  await world.add("a");
  world.work(never, { jobTimeoutMs: 500, attempts: 1 });
  const { signal, complete } = await world.started(1);
  const result = new Promise((resolve) => signal.addEventListener("abort", () => resolve(complete({ then }))));
  assertEquals([await result, await world.clerk.get("{q}done")], [false, ""]);
});

test("the timeout ends with the handler", async (world, simulation) => {
  await world.add("a");
  world.work(undefined, { jobTimeoutMs: 100 });
  const { signal } = await world.started(1);
  await simulation.sleep(200);
  assert(!signal.aborted);
});

test("a completion that arrives late does not end a new job with the same id", async (world) => {
  const late: (() => unknown)[] = [];
  world.intercept("w1", "transaction", (call, request) => {
    if (!request.includes("{q}done")) return call();
    late.push(call);
    return Promise.reject(new ClerkError("unknown", "no answer"));
  });
  await world.add("a");
  world.work(({ complete }) => late.length === 0 ? complete({ then }) : never(), { attempts: 1 });
  await world.drained();
  await world.queue.remove("a");
  await world.add("a");
  await world.started(2);
  assertEquals(await late[0]!(), false);
});

for (const compare of [[], holds]) {
  test(`complete() with ${compare.length} comparisons notices a lost claim`, async (world) => {
    await world.add("a");
    world.work(never);
    const { complete, signal } = await world.started(1);
    await world.clerk.deletePrefix("{q}/@running/");
    assertEquals([await complete({ compare, then }), signal.reason?.code], [false, "lockLost"]);
    assertEquals(await world.clerk.get("{q}done"), "");
  });
}

for (const hasRun of [true, false]) {
  for (const what of ["claim", "complete()", "return"]) {
    test(`a ${what} with an unknown outcome that has ${hasRun ? "" : "not "}run`, async (world) => {
      let isFirst = true;
      world.intercept("w1", what === "claim" ? "txn" : "transaction", async (call, request) => {
        if (!isFirst || !request.includes("@running/")) return call();
        isFirst = false;
        if (hasRun) await call();
        throw new ClerkError("unknown", "no answer");
      });
      await world.add("a");
      world.work(({ complete }) => what === "return" || complete({ then }), { backoffMs: 0, leaseMs: 500 });
      await world.drained();
      assertEquals(world.attempts, what === "complete()" && !hasRun ? ["a#1", "a#2"] : ["a#1"]);
      assertEquals(world.errors, [`${what === "complete()" ? "a" : "worker"}: no answer`]);
      assertEquals([await world.clerk.get("{q}done"), await world.stored("jobs/")], [what === "return" ? "" : "1", {}]);
    });
  }
}

test("errors are logged by default, and so is a throw of onError", async (world) => {
  const lines: string[] = [];
  using _log = stub(console, "error", (...parts) => void lines.push(parts.join(" ")));
  for (const [id, onError] of [["%d", undefined], ["b", fail], ["c", () => Promise.reject("later")]] as const) {
    await world.add(id);
    await using _worker = world.work(fail, { attempts: 1, onError });
    await world.drained();
  }
  world.intercept("w1", "range", () => Promise.reject(new Error("unreadable")));
  world.work(fail, { onError: undefined });
  await world.until(() => lines.length > 3);
  assertEquals(lines.slice(0, 4), [
    '%s Balsa: queue "{q}": attempt 1 at job "%d" has failed: Error: planned',
    '%s Balsa: queue "{q}": onError has thrown: Error: planned',
    '%s Balsa: queue "{q}": onError has thrown: later',
    '%s Balsa: queue "{q}": the worker continues after an error: unreadable',
  ]);
});
