/** Which prefixes delete a queue. */
import { assertEquals } from "@std/assert";
import { collection } from "../../../../kv/collections/mod.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { Replica } from "../../replica.ts";
import { fail, never, numbers, test, testBoth } from "./world.ts";

testBoth("deleting the keys below its name keeps its jobs, in every state", async (world) => {
  const { clerk, queue } = world;
  await world.add("failed", "running");
  world.work(({ id }) => id === "failed" ? fail() : never(), { attempts: 1 });
  await world.started(2);
  await world.add("waiting");
  await queue.add(0, { delayMs: 60_000 });
  const stored = await world.stored();

  // They lie before, between and behind the queue's keys.
  for (const key of ["7", "@", "@home/7", "@running", "@workers0", "z"]) await clerk.put(`{q}/${key}`, "");
  await clerk.queue("{q}/inner").add(0);
  assertEquals(await clerk.deletePrefix("{q}/"), 8);
  assertEquals([await world.stored(), await clerk.count({ prefix: "{q}/" })], [stored, Object.keys(stored).length]);
  await world.assertCounts({ waiting: 1, delayed: 1, running: 1, failed: 1 });
});

testBoth("the prefix of its keys deletes it, and so does that of its tenant", async ({ clerk }) => {
  for (const prefix of ["{q}/acme/orders/@", "{q}/acme/orders", "{q}/acme/"]) {
    await clerk.queue("{q}/acme/orders").add(0);
    assertEquals([await clerk.deletePrefix(prefix), await clerk.count({ prefix: "{q}" })], [2, 0], prefix);
  }
});

test("it outlasts the records of a collection with its name", async (world) => {
  const records = collection(world.clerk, "{q}", { unique: { n: ["n"] } });
  await records.insertMany(["7", "a", "z"].map((id, n) => ({ id, n })));
  await world.add("a");
  assertEquals([await world.clerk.deletePrefix("{q}/"), await records.count()], [3, 0]);
  await world.assertCounts({ waiting: 1 });
});

function replicaWith(clusterVersion: number, entries: Record<string, string>): Replica {
  const puts = Object.entries(entries).map(([key, value]) => ({ kind: "put", key, value } as const));
  return Replica.at(clusterVersion, ...puts);
}

const queueKeys = {
  "q/@failed/a": "000001,0 an error",
  "q/@jobs/a": '{"at":"later/1700000000000001","data":1}',
  "q/@queued/ready/1700000000000000/a": "000000,0",
  "q/@running/0123456789ab/00000001/a": "000001,0",
  "q/@workers/0123456789ab": "new",
};

Deno.test("queue: any of its keys is kept, but not one that only lies in such a folder, nor in an old log", () => {
  const deleted = (replica: Replica) => replica.run({ kind: "deletePrefix", prefix: "q/", limit: 10 });
  for (const [key, value] of Object.entries(queueKeys)) {
    assertEquals(deleted(replicaWith(currentVersion, { [key]: value })), 0, key);
    assertEquals(deleted(replicaWith(currentVersion, { [key]: "a package" })), 1, key);
    assertEquals(deleted(replicaWith(firstVersions.keepsQueues - 1, { [key]: value })), 1, key);
  }
});

Deno.test("queue: its keys take no place in a batch of deletePrefix", () => {
  const replica = replicaWith(currentVersion, { ...queueKeys, "q/7": "", "q/a": "", "q/b": "" });
  assertEquals(numbers(2).map(() => replica.run({ kind: "deletePrefix", prefix: "q/", limit: 2 })), [2, 1]);
  assertEquals(replica.keys, Object.keys(queueKeys));
});
