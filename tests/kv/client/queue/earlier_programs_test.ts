/** Programs from before `postpone`, `fail` and `graceMs` still type check, and work. */
import { assertEquals } from "@std/assert";
import type { JobHandler, Queue, QueueJob, RunningJob } from "../../../../kv/mod.ts";
import { test } from "./world.ts";

const { signal } = new AbortController();
const handBuilt: QueueJob = { id: "1", data: "by hand", attempt: 1, signal, complete: () => Promise.resolve(true) };

test("a JobHandler takes a hand-built job, and an inline handler gets a RunningJob", async (world) => {
  const seen: unknown[] = [];
  // @ts-expect-error A hand-built job need not have this member.
  const handler: JobHandler = (job) => seen.push(typeof job.postpone);
  handler(handBuilt);
  await world.add("a");
  world.queue.work((job) => seen.push(typeof job.postpone));
  await world.drained();
  assertEquals(seen, ["undefined", "function"]);
});

test("a stand-in for a queue can still take a JobHandler", async (world) => {
  const seen: unknown[] = [];
  const standIn: Pick<Queue, "work"> = {
    work(handler: JobHandler) {
      handler(handBuilt);
      return world.queue.work(handler);
    },
  };
  await world.add("a");
  standIn.work(({ data }) => seen.push(data));
  await world.drained();
  assertEquals(seen, ["by hand", "a"]);
});

test("a stand-in without annotations can still call its handler with a hand-built job", async (world) => {
  const seen: unknown[] = [];
  const standIn: Pick<Queue, "work"> = {
    work(handler, options) {
      handler(handBuilt);
      const kept: JobHandler = handler;
      return world.queue.work(kept, options);
    },
  };
  const forwarding: Pick<Queue, "work"> = { work: (handler, options) => standIn.work(handler, options) };
  await world.add("a");
  forwarding.work(({ data }) => seen.push(data));
  await world.drained();
  assertEquals(seen, ["by hand", "a"]);
});

test("one loop can still start the workers of queues with different data", async (world) => {
  const seen: unknown[] = [];
  const queues = [world.queue as Queue<string> | Queue<number>];
  await world.add("a");
  for (const queue of queues) queue.work(({ data }) => seen.push(data satisfies string | number));
  await world.drained();
  assertEquals(seen, ["a"]);
});

test("a generic wrapper of an inline handler still gets the type of the data", async (world) => {
  const seen: string[] = [];
  const logged = <Data>(handler: JobHandler<Data>): JobHandler<Data> => (job) => handler(job);
  await world.add("a");
  (world.queue as Queue<string>).work(logged(({ data }) => seen.push(data.toUpperCase())));
  await world.drained();
  assertEquals(seen, ["A"]);
});

test("a handler that a spy on work() has captured still takes a hand-built job", async (world) => {
  const seen: unknown[] = [];
  const call: Parameters<Queue["work"]> = [({ data }) => seen.push(data)];
  call[0](handBuilt);
  await world.add("a");
  world.queue.work(...call);
  await world.drained();
  assertEquals(seen, ["by hand", "a"]);
});

test("fail() can be wrapped, or replaced by a stand-in with a second parameter of its own", async (world) => {
  const seen: unknown[] = [];
  const standIn: Pick<RunningJob, "fail"> = { fail: (error: unknown, why = "own") => Promise.resolve(error === why) };
  await world.add("a");
  world.queue.work(async (job) => {
    const spied: RunningJob = { ...job, fail: (...args) => job.fail(...args) };
    // @ts-expect-error The name is misspelled.
    void (() => job.fail("bad", { writes: [] }));
    void (() => job.fail("bad", { then: ["a"].map((key) => ({ kind: "delete", key })) }));
    seen.push(await standIn.fail("own"), await spied.fail("bad"));
  }, { onError: () => {} });
  await world.drained();
  assertEquals(seen, [true, true]);
  assertEquals((await world.queue.counts()).failed, 1);
});

// Mocha and Jest pass a `done` callback to a hook that declares a parameter, and then refuse its promise.
test("close() declares no parameter, so that it can be a test runner's hook", async (world) => {
  await using worker = world.work();
  assertEquals(worker.close.bind(worker).length, 0);
});
