/** Tests the default timeouts of calls. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Clerk, ClerkError, Lock, ShardClerk } from "../../../kv/mod.ts";
import { FakeCluster } from "../fake_cluster.ts";
import { slow } from "../../support/slow.ts";

/** Returns a call's outcome and its duration in milliseconds, or null if the call does not settle within a minute. */
async function outcomeOf(
  cluster: FakeCluster,
  call: Promise<unknown>,
): Promise<[code: string, afterMs: number] | null> {
  const { clock } = cluster;
  const startedMs = clock.monotonicMs();
  let end: [string, number] | null = null;
  call.then(() => "done", (error) => error.code).then((code) => end = [code, clock.monotonicMs() - startedMs]);
  await clock.advance(60_000);
  return end;
}

slow.test("Clerk: a call times out after ten seconds unless the call or its Clerk sets another timeout", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new Clerk(addresses, { network, clock });
  await using longTimeout = new Clerk(addresses, { network, clock, timeoutMs: 20_000 });
  cluster.script = () => ({ kind: "ignore" });
  assertEquals(await outcomeOf(cluster, clerk.get("k")), ["timeout", 10_000]);
  assertEquals(await outcomeOf(cluster, clerk.put("k", "v")), ["timeout", 10_000]);
  assertEquals(await outcomeOf(cluster, clerk.count()), ["timeout", 10_000]);
  assertEquals(await outcomeOf(cluster, clerk.get("k", { timeoutMs: 3_000 })), ["timeout", 3_000]);
  assertEquals(await outcomeOf(cluster, longTimeout.get("k")), ["timeout", 20_000]);
  const endless = clerk.get("k", { timeoutMs: Infinity });
  assertEquals(await outcomeOf(cluster, endless), null);
  cluster.script = () => ({ kind: "serve" });
  await clock.advance(10_000);
  assertEquals(await endless, "");
});

slow.test("Clerk: calls that wait for other clients have no timeout", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new Clerk(addresses, { network, clock });
  await using other = new Clerk(addresses, { network, clock });
  const held = await new Lock(other, "l").acquire();
  const waiting = [new Lock(clerk, "l").acquire(), clerk.watch({ key: "k" }).next(), clerk.follow("k").next()] as const;
  assertEquals(await outcomeOf(cluster, Promise.race(waiting.slice(0, 2))), null);
  cluster.script = () => ({ kind: "ignore" });
  const beginning = clerk.follow("k").next();
  assertEquals(await outcomeOf(cluster, beginning), null);
  cluster.script = () => ({ kind: "serve" });
  await clock.advance(10_000);
  assertEquals((await beginning).value, { value: "", version: 0 });
  const [isReleased] = await Promise.all([held.release(), other.put("k", "v"), clock.advance(10_000)]);
  assertEquals(isReleased, false, "the lease expired while no server answered");
  const [lock, event] = await Promise.all(waiting);
  assert(lock.isHeld);
  assertEquals(event.value?.kind, "put");
  await lock.release();
});

Deno.test("ShardClerk: a call times out after ten seconds, even while the groups are still unknown", async () => {
  await using cluster = await FakeCluster.start(1);
  const { addresses, network, clock } = cluster;
  await using clerk = new ShardClerk(addresses, { network, clock });
  cluster.script = () => ({ kind: "ignore" });
  for (const call of [() => clerk.get("k"), () => clerk.count(), () => clerk.configuration()]) {
    const pending = call();
    assertEquals(await outcomeOf(cluster, pending), ["timeout", 10_000]);
    const { message, cause } = await assertRejects(() => pending, ClerkError);
    const reason = `${addresses[0]} refused: this is cluster "fake", not "shard-controller"`;
    const late = "Cannot find out which groups own the shards: no answer from the controller within 10000 ms";
    assertEquals(message, `${late}; ${reason}`);
    assert(cause instanceof ClerkError, "the cause is the unanswered call");
  }
});
