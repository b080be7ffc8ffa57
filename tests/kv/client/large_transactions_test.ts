/** Transactions at the limit of 10,000 steps. The queue's tests have those of jobs. */
import { assert, assertEquals, assertLess, assertRejects } from "@std/assert";
import { claimsOf } from "../../../kv/client/ordering.ts";
import { branchesOf } from "../../../kv/client/transactions/transaction.ts";
import { ClerkError, step } from "../../../mod.ts";
import { CallOrder } from "../../../raft/rsm/service/client/order/call_order.ts";
import { Claim } from "../../../raft/rsm/service/client/order/claims.ts";
import { slow } from "../../support/slow.ts";
import { inQueueWorld, numbers } from "./queue/world.ts";

const increments = (count: number, key = "{q}n") => ({ then: numbers(count).map(() => step.increment(key)) });

for (const isSharded of [false, true]) {
  slow.test(`10,000 steps commit once, and more are refused${isSharded ? ", on shards" : ""}`, () =>
    inQueueWorld(async ({ clerk }) => {
      assert(await clerk.transaction(increments(10_000)));
      const keyed = () => clerk.txn(increments(10_000), { idempotencyKey: "order" });
      const [first, repeat] = await Promise.all([keyed(), keyed()]);
      assertEquals([repeat.results.length, repeat.results.at(-1)], [10_000, first.results.at(-1)]);

      const refusals = [
        [increments(10_001), "use at most 10000"],
        [{ ...increments(10_000), else: [step.get("{q}n")] }, "use at most 10000"],
        [increments(10_000, "{q}".padEnd(200, "n")), "use at most 1310720"],
        [{ then: numbers(1_001).map(() => step.range({ prefix: "{q}" })) }, "more than 1000 ranges"],
      ] as const;
      for (const [transaction, text] of refusals) {
        assertEquals((await assertRejects(() => clerk.txn(transaction), ClerkError, text)).code, "invalid");
      }
      const failing = { then: [...increments(9_999).then, step.append("{q}n", new Uint8Array(1))] };
      await assertRejects(() => clerk.transaction(failing), ClerkError, "operation 9999: text and bytes");
      assertEquals(await clerk.get("{q}n"), "20000");
    }, isSharded));
}

slow.test("the results of many large transactions evict no session of a small store", () =>
  inQueueWorld(async (world) => {
    const run = (at: number) => world.clerkOn(`app${at % 2}`).txn(increments(10_000, `${at % 10}`));
    const outcomes = await Promise.all(numbers(30).map((at) => run(at).then(() => "ok", ({ code }) => code)));
    assertEquals(new Set(outcomes), new Set(["ok"]));
  }));

Deno.test("a call that waits for many others checks each of them a few times", () => {
  const order = new CallOrder();
  const claims = () => numbers(300).map((key) => new Claim("write", "key", `${key}`));
  const earlier = claims().map((claim) => order.take([claim]));
  const place = order.take(claims());
  const passed = new Set();
  let checks = 0;
  for (const other of earlier) {
    assert(order.blockerOf(place, (one) => ++checks > 0 && passed.has(one)) === other);
    passed.add(other);
  }
  assertLess(checks, 1_000);
});

Deno.test("many ranges of a transaction become one claim that covers them", () => {
  const boundsOf = (...more) => {
    const then = [...numbers(200).map((n) => step.range({ prefix: `m${n}` })), step.delete("a"), ...more];
    return claimsOf({ kind: "txn", ...branchesOf("txn()", { then }), hasFallback: false })
      .map(({ key, until }) => [key, until]);
  };
  assertEquals(boundsOf(), [["a", undefined], ["m0", "m:"]]);
  assertEquals(boundsOf(step.range({ from: "b" })), [["a", undefined], ["b", undefined]]);
});
