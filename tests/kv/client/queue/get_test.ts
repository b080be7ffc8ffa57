/** `get` reports a job's state, attempts and last error. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { maxValueBytes } from "../../../../kv/limits.ts";
import { ClerkError, type JobStatus, KvServer } from "../../../../kv/mod.ts";
import { queueName } from "../../../simulation/queues/store.ts";
import { importLastRelease } from "../../../support/last_release.ts";
import { slow } from "../../../support/slow.ts";
import { until } from "../../../support/until.ts";
import { fail, inQueueWorld, never, numbers, test, testBoth, type World } from "./world.ts";

const hourMs = 3_600_000;

function status(state: JobStatus["state"], attempts: number, error: string | null = null): JobStatus {
  return { state, attempts, error };
}

/** Waits until the job "a" has this state, and checks the rest. */
async function reaches(world: World, expected: JobStatus): Promise<void> {
  await world.until(async () => (await world.queue.get("a"))?.state === expected.state);
  assertEquals(await world.queue.get("a"), expected);
}

testBoth("get() follows a job through its states", async (world) => {
  const { queue } = world;
  assertEquals(await queue.get("a"), null);
  await queue.add(0, { id: "a", delayMs: 200 });
  assertEquals(await queue.get("a"), status("delayed", 0));
  await reaches(world, status("waiting", 0));

  const gates = numbers(4).map(() => Promise.withResolvers<void>());
  world.work(() => gates[world.runs.length - 1]!.promise, { attempts: 2, backoffMs: 200 });
  await reaches(world, status("running", 1));
  if (world.store.isSharded) await world.store.move();
  gates[0]!.reject(new Error('a "first"\nerror', { cause: "é" }));
  await reaches(world, status("delayed", 1, 'a "first"\nerror: é'));
  await reaches(world, status("running", 2, 'a "first"\nerror: é'));
  assert(await world.runs[1]!.postpone(200));
  gates[1]!.resolve();
  assertEquals(await queue.get("a"), status("delayed", 1, 'a "first"\nerror: é'));
  await world.started(3);
  gates[2]!.reject(new Error("second"));
  await reaches(world, status("failed", 2, "second"));

  await queue.retry("a");
  await reaches(world, status("running", 1));
  assert(await (await world.started(4)).complete());
  assertEquals(await queue.get("a"), null);
});

test("get() shows a dead worker's job as running until a sweep", async (world, simulation) => {
  await world.add("x/a", "a");
  world.work(never, { leaseMs: 500, concurrency: 2 }, "dies");
  await world.started(2);
  simulation.process("dies").kill();
  await world.until(async () => (await world.clerk.lockState(await lockOf(world))).token === 0);
  assertEquals(await world.queue.get("a"), status("running", 1));
  world.work(never, { leaseMs: 500, backoffMs: hourMs });
  await reaches(world, status("delayed", 1, "its worker died or lost its lease"));
});

async function lockOf(world: World): Promise<string> {
  const [claim] = Object.keys(await world.stored("running/"));
  return `${queueName}/@workers/${claim!.split("/")[1]}`;
}

// A running job takes four reads: the record, the queued marker, the claims, and its claim.
for (const read of [1, 2, 3, 4]) {
  for (const ending of ["hand-back", "postponement", "failure", "completion"] as const) {
    slow(test)(`get() notices a ${ending} before its read ${read}`, async (world) => {
      await world.add("a");
      const worker = world.work(never);
      const job = await world.started(1);
      const { end, expected } = {
        "hand-back": { end: () => worker.close({ graceMs: 0 }), expected: status("waiting", 0) },
        postponement: { end: () => job.postpone(hourMs), expected: status("delayed", 0) },
        failure: { end: () => job.fail("no"), expected: status("failed", 1, "no") },
        completion: { end: () => job.complete(), expected: null },
      }[ending];
      let reads = 0;
      for (const method of ["getMany", "range"] as const) {
        world.intercept("app", method, async (call) => {
          if (++reads === read) await end();
          return call();
        });
      }
      assertEquals(await world.queue.get("a"), expected);
    });
  }
}

test("get() reads no other queued job", async (world) => {
  await world.add("running");
  world.work(never);
  await world.started(1);
  await world.add(...numbers(20));
  const gets = world.calls("getMany", ["app"]);
  const ranges = world.calls("range", ["app"]);
  assertEquals(await world.queue.get("19"), status("waiting", 0));
  assertEquals([gets.length, ranges.length], [2, 0]);
  assertEquals(await world.queue.get("running"), status("running", 1));
  assertEquals([gets.length, ranges.map((range) => JSON.parse(range).prefix)], [5, ["{q}/@running/"]]);
});

slow(test)("get() finds a claim beyond the first page", async (world) => {
  await world.add("a");
  await world.clerk.deletePrefix("{q}/@queued/");
  const claims = [...numbers(1_000).map((at) => `${at}/a`), "a"];
  await Promise.all(claims.map((id, at) => {
    return world.clerk.put(`{q}/@running/0123456789ab/${String(at).padStart(8, "0")}/${id}`, `00000${id.length},0`);
  }));
  assertEquals(await world.queue.get("a"), status("running", 1));
});

slow(test)("a full store drops an error that does not fit, and does not keep an earlier one", async (world) => {
  await world.add("a");
  const gate = Promise.withResolvers<void>();
  world.work(({ attempt }) => attempt === 1 ? fail() : gate.promise, { backoffMs: 200 });
  await world.started(2);
  await world.fill();
  assertEquals(await world.queue.get("a"), status("running", 2, "planned"));
  gate.reject(new Error("a longer message"));
  await reaches(world, status("delayed", 2));
});

Deno.test("queue: a job with the largest data is queued again without its error", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const queue = clerk.queue("q");
  await queue.add("x".repeat(maxValueBytes - 64 - 2), { id: "a" });
  await using _worker = queue.work(() => Promise.reject("é".repeat(10)), { backoffMs: hourMs, onError() {} });
  await until(async () => (await queue.get("a"))?.state === "delayed");
  assertEquals(await queue.get("a"), status("delayed", 1));
});

test("get() refuses a bad id, and reports a damaged job", async ({ queue, clerk }) => {
  await assertRejects(() => queue.get(""), ClerkError, "Cannot get the job: the id");
  await assertRejects(() => queue.get(7 as never), ClerkError, "Cannot get the job: the id");
  await queue.add(0, { id: "a" });
  await clerk.deletePrefix("{q}/@queued/");
  await assertRejects(() => queue.get("a"), ClerkError, 'delete the key "{q}/@jobs/a"');
  await clerk.put("{q}/@jobs/a", "{");
  await assertRejects(() => queue.get("a"), ClerkError, "malformed");
  await clerk.delete("{q}/@jobs/a");
  assertEquals(await queue.get("a"), null);
});

slow.test("queue: a worker of the last release runs a job that has an error, and leaves no outdated one", async () => {
  const release = await importLastRelease();
  await inQueueWorld(async (world) => {
    const older = world.store.clerk("older", undefined, release).queue(queueName);
    await older.add({ n: 1 }, { id: "a" });
    assertEquals(await world.queue.get("a"), status("waiting", 0));
    const worker = world.work(fail, { backoffMs: 500 });
    await reaches(world, status("delayed", 1, "planned"));
    await worker.close();

    const gate = Promise.withResolvers<void>();
    const seen: unknown[] = [];
    older.work(({ data }) => {
      seen.push(data);
      return gate.promise;
    }, { attempts: 3, backoffMs: 200, onError() {} });
    await reaches(world, status("running", 2, "planned"));
    gate.reject(new Error("older"));
    await world.until(async () => (await world.queue.get("a"))?.state !== "running");
    assert((await world.queue.get("a"))?.error !== "planned");
    await reaches(world, status("failed", 3, "older"));
    assertEquals(seen, [{ n: 1 }, { n: 1 }]);
  });
});
