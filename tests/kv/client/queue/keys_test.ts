/** The keys are stored data: a later release must still read these literals. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ClerkError } from "../../../../kv/mod.ts";
import { fail, never, test, type World } from "./world.ts";

async function store({ clerk }: World, entries: Record<string, string | Uint8Array>): Promise<void> {
  await Promise.all(Object.entries(entries).map(([key, value]) => clerk.put(`{q}/@${key}`, value)));
}

test("the keys that it writes", async (world) => {
  using _now = stub(world.clerk.clock, "wallMs", () => 1_800_000_000_000);
  await world.add("f", "r/1");
  world.work(({ id }) => id === "f" ? fail() : never(), { attempts: 1 });
  await world.started(2);
  await world.queue.add({ n: [1] }, { id: "w" });
  await world.queue.add(null, { id: "d", delayMs: 5 });
  const stored = await world.stored();
  const worker = Object.keys(stored).at(-1)!.slice("workers/".length);
  assertMatch(worker, /^[0-9a-z]{12}$/);
  assertEquals(stored, {
    "failed/f": "000001,0 planned",
    "jobs/d": '{"at":"later/1800000000005003","data":null}',
    "jobs/f": '{"at":"ready/1800000000000000","data":"f"}',
    "jobs/r/1": '{"at":"ready/1800000000000001","data":"r/1"}',
    "jobs/w": '{"at":"ready/1800000000000002","data":{"n":[1]}}',
    "queued/later/1800000000005003/d": "000000,0",
    "queued/ready/1800000000000002/w": "000000,0",
    [`running/${worker}/00000001/r/1`]: "000001,0",
    [`workers/${worker}`]: "new",
  });
  assert((await world.clerk.lockState(`{q}/@workers/${worker}`)).token > 0);
});

test("the keys that it reads, as an import leaves them: without locks", async (world) => {
  await store(world, {
    "failed/f": "000012,1 an error",
    "jobs/d": '{"at":"later/1700000000000001","data":1}',
    "jobs/f": '{"at":"ready/1700000000000000","data":2}',
    "jobs/r": '{"at":"ready/1700000000000000","data":3}',
    "jobs/w": '{"at":"ready/1700000000000002","data":4}',
    "queued/later/1700000000000001/d": "000002,0",
    "queued/ready/1700000000000002/w": "000000,0",
    "running/0123456789ab/0000000z/r": "000010,9",
    "workers/0123456789ab": "",
  });
  await world.assertCounts({ waiting: 2, running: 1, failed: 1 });
  assertEquals(await world.failed(), [{ id: "f", data: 2, attempts: 12, error: "an error" }]);
  await world.queue.remove("f");
  const worker = world.work(({ id }) => id === "r" && fail(), { attempts: 11, backoffMs: 0 });
  await world.drained();
  await worker.close();
  assertEquals(world.attempts, ["d#3", "w#1", "r#11"]);
  assertEquals(Object.keys(await world.stored()), ["failed/r", "jobs/r"]);
  assertEquals(await world.stored("failed/"), { "failed/r": "000011,9 planned" });
});

test("a job that cannot be read fails alone, and can be removed", async (world) => {
  const records = ["{", "null", '{"at":"ready/1700000000000000"}', '{"at":"ready/1","data":1}', new Uint8Array(1)];
  await world.add(...records.keys(), "missing", "sound");
  await store(world, Object.fromEntries(records.map((record, id) => [`jobs/${id}`, record])));
  await world.clerk.delete("{q}/@jobs/missing");
  await store(world, { [Object.keys(await world.stored("queued/")).at(-1)!]: new Uint8Array(1) });
  const worker = world.work();
  await world.drained();
  await worker.close();
  assertEquals([world.attempts, world.errors.length], [["sound#1"], 6]);
  await world.assertCounts({ failed: 6 });
  for (const { id, data, attempts, error } of await world.failed()) {
    assertEquals([data, attempts], [undefined, 1]);
    assertMatch(error, /missing or malformed; remove the job/);
    await assertRejects(() => world.queue.retry(id), ClerkError, error);
    assert(await world.queue.remove(id));
  }
  assertEquals(await world.stored(), {});
});
