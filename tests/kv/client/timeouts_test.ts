/** Default timeouts of calls. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Clerk, ClerkError, Lock, ShardClerk } from "../../../kv/mod.ts";
import { FakeCluster } from "../fake_cluster.ts";

/** Returns how a call ends, and after how many milliseconds; null if it does not end within a minute. */
async function endOf(cluster: FakeCluster, call: Promise<unknown>): Promise<[code: string, afterMs: number] | null> {
  const { clock } = cluster;
  const startedMs = clock.monotonicMs();
  let end: [string, number] | null = null;
  call.then(() => "done", (error) => error.code).then((code) => end = [code, clock.monotonicMs() - startedMs]);
  await clock.advance(60_000);
  return end;
}

Deno.test("Clerk: a call gives up after ten seconds unless it, or its Clerk, has another limit", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new Clerk(addresses, { network, clock });
  await using patient = new Clerk(addresses, { network, clock, timeoutMs: 20_000 });
  cluster.script = () => ({ kind: "ignore" });
  assertEquals(await endOf(cluster, clerk.get("k")), ["timeout", 10_000]);
  assertEquals(await endOf(cluster, clerk.put("k", "v")), ["timeout", 10_000]);
  assertEquals(await endOf(cluster, clerk.count()), ["timeout", 10_000]);
  assertEquals(await endOf(cluster, clerk.get("k", { timeoutMs: 3_000 })), ["timeout", 3_000]);
  assertEquals(await endOf(cluster, patient.get("k")), ["timeout", 20_000]);
  const endless = clerk.get("k", { timeoutMs: Infinity });
  assertEquals(await endOf(cluster, endless), null);
  cluster.script = () => ({ kind: "serve" });
  await clock.advance(10_000);
  assertEquals(await endless, "");
});

Deno.test("Clerk: calls that wait for other clients have no timeout", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new Clerk(addresses, { network, clock });
  await using other = new Clerk(addresses, { network, clock });
  const held = await new Lock(other, "l").acquire();
  const waiting = [new Lock(clerk, "l").acquire(), clerk.watch({ key: "k" }).next(), clerk.follow("k").next()] as const;
  assertEquals(await endOf(cluster, Promise.race(waiting.slice(0, 2))), null);
  cluster.script = () => ({ kind: "ignore" });
  const beginning = clerk.follow("k").next();
  assertEquals(await endOf(cluster, beginning), null);
  cluster.script = () => ({ kind: "serve" });
  await clock.advance(10_000);
  assertEquals((await beginning).value, { value: "", version: 0 });
  const [isReleased] = await Promise.all([held.release(), other.put("k", "v"), clock.advance(10_000)]);
  assertEquals(isReleased, false, "the lease has ended while no server answered");
  const [lock, event] = await Promise.all(waiting);
  assert(lock.isHeld);
  assertEquals(event.value?.kind, "put");
  await lock.release();
});

Deno.test("ShardClerk: gives up after ten seconds, too, also while it does not know the groups", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new ShardClerk(addresses, { network, clock });
  cluster.script = () => ({ kind: "ignore" });
  for (const call of [() => clerk.get("k"), () => clerk.count(), () => clerk.configuration()]) {
    const call1 = call();
    assertEquals(await endOf(cluster, call1), ["timeout", 10_000]);
    const { message, cause } = await assertRejects(() => call1, ClerkError);
    assertEquals(message, "Cannot find out who has the shards: no answer from the controller within 10000 ms");
    assert(cause instanceof ClerkError, "the call that was not answered");
  }
});
