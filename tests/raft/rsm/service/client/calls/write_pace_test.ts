/** When a Clerk's small batch of writes waits for the one in flight. */
import { assertEquals } from "@std/assert";
import { FakeCluster, operationsIn } from "../../../../../kv/fake_cluster.ts";
import { settle } from "../../../../../support/manual_clock.ts";
import { slow } from "../../../../../support/slow.ts";

/** A Clerk whose writes have taken these times, and which has one more write in flight that takes `nextMs`. */
async function withWriteInFlight(latenciesMs: number[], nextMs: number) {
  const cluster = await FakeCluster.start(1);
  const clerk = cluster.clerk();
  for (const delayMs of latenciesMs) {
    cluster.script = (seen) => operationsIn(seen).length > 0 ? { kind: "serveAfter", delayMs } : { kind: "serve" };
    await cluster.after(delayMs, clerk.put("earlier", ""));
  }
  cluster.script = (seen) =>
    operationsIn(seen).length > 0 ? { kind: "serveAfter", delayMs: nextMs } : { kind: "serve" };
  cluster.seen.length = 0;
  const put = (...keys: string[]) => {
    for (const key of keys) clerk.put(key, "").catch(() => {});
    return settle();
  };
  await put("first");
  return {
    cluster,
    clerk,
    put,
    /** The keys of each request that has arrived after the first. */
    batches: () => cluster.seen.slice(1).map((seen) => operationsIn(seen).map(({ key }) => key).join("")),
    async [Symbol.asyncDispose]() {
      await cluster.after(0, clerk.close());
      await cluster[Symbol.asyncDispose]();
    },
  };
}

const nearAndBusy = [0.5, 2];

Deno.test("write pace: writes to a busy cluster join one batch, which leaves with the answer", async () => {
  await using busy = await withWriteInFlight(nearAndBusy, 2);
  await busy.put("a");
  await busy.put("b");
  assertEquals(busy.batches(), []);
  await busy.cluster.clock.advance(2);
  assertEquals(busy.batches(), ["ab"]);
});

slow.test("write pace: a slow disk, a long route and a cluster that is not busy make no write wait", async () => {
  for (const latenciesMs of [[0.5, 20], [100, 100], [50, 150], [3, 3.5], [0.5, 0.9], [0.5, 2, 9]]) {
    await using subject = await withWriteInFlight(latenciesMs, 2);
    await subject.put("a");
    assertEquals(subject.batches(), ["a"], `after answers of ${latenciesMs} ms`);
  }
});

Deno.test("write pace: a disk that stalls delays one batch by 8 ms, and no further batch", async () => {
  await using stalled = await withWriteInFlight(nearAndBusy, 1_000);
  await stalled.put("a");
  await stalled.cluster.clock.advance(7.9);
  assertEquals(stalled.batches(), []);
  await stalled.cluster.clock.advance(0.2);
  await stalled.put("b");
  assertEquals(stalled.batches(), ["a", "b"]);
});

Deno.test("write pace: a batch of 64 writes does not wait, and neither does a read", async () => {
  await using busy = await withWriteInFlight(nearAndBusy, 2);
  await busy.put(..."x".repeat(63));
  assertEquals(await busy.clerk.get("earlier"), "");
  await busy.put("x");
  assertEquals(busy.batches(), ["", "x".repeat(64)]);
});

Deno.test("write pace: a close sends the waiting writes", async () => {
  await using busy = await withWriteInFlight(nearAndBusy, 2);
  await busy.put("a");
  await busy.cluster.after(2, busy.clerk.close());
  assertEquals(busy.batches(), ["a"]);
});
