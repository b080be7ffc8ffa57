/** `ttlMs: null` removes a key's TTL in each call that takes `ttlMs`. Any other call refuses it. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, step } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { inQueueWorld } from "./queue/world.ts";

const key = "{q}/key";
const forever = { ttlMs: null };
const minute = { ttlMs: 60_000 };

function testBoth(title: string, body): void {
  Deno.test(`ttlMs: null ${title}`, () => inQueueWorld(({ clerk }) => body(clerk)));
  slow.test(`sharded ttlMs: null ${title}`, () => inQueueWorld(({ clerk }) => body(clerk), true));
}

testBoth("removes the TTL", async (clerk) => {
  const calls = {
    put: () => clerk.put(key, "2", forever),
    putJson: () => clerk.putJson(key, 2, forever),
    putIfVersion: async () => clerk.putIfVersion(key, "2", (await clerk.getWithVersion(key)).version, forever),
    compareAndSet: () => clerk.compareAndSet(key, "1", "2", forever),
    update: () => clerk.update(key, () => "2", forever),
    updateJson: () => clerk.updateJson(key, (n) => n + 1, { ...forever, idempotencyKey: "once" }),
    increment: async () => assertEquals(await clerk.increment(key, 1, forever), 2),
    "step.put": () => clerk.transaction({ then: [step.put(key, "2", forever)] }),
    "step.putJson": () => clerk.txn({ then: [step.putJson(key, 2, forever)] }),
    "step.increment": () => clerk.transaction({ then: [step.increment(key, 1, forever)] }),
  };
  for (const [name, call] of Object.entries(calls)) {
    await clerk.put(key, "1", minute);
    await call();
    assertEquals([name, await clerk.get(key), await clerk.ttl(key)], [name, "2", null]);
  }
});

testBoth("in an increment gives one result, and yields to later steps", async (clerk) => {
  const increment = step.increment(key, 1, forever);
  const laterSteps = [
    [[step.get(key)], false],
    [[step.increment(key, 1, minute), step.put(key, "", { keepTtl: true })], false],
    [[step.expire(key, 60_000)], true],
    [[step.put(key, "", minute)], true],
    [[step.delete(key), step.increment(key, 1, minute)], true],
    [[step.expire(key, 60_000), increment], false],
  ] as const;
  for (const [later, expires] of laterSteps) {
    await clerk.put(key, "1", minute);
    const steps = [increment, ...later];
    const { results } = await clerk.txn({ compare: [{ key, absent: true }], else: steps });
    assertEquals([results.length, await clerk.ttl(key) !== null], [steps.length, expires]);
  }
});

testBoth("is refused where it cannot apply, and a failed increment keeps the TTL", async (clerk) => {
  await clerk.put(key, "text", minute);
  const refused = [
    () => clerk.append(key, "x", forever),
    () => clerk.transaction({ then: [step.append(key, "x", forever)] }),
    () => clerk.put(key, "x", { ...forever, keepTtl: true }),
    () => clerk.update(key, () => "x", { ...forever, keepTtl: true }),
    () => clerk.transaction({ then: [step.put(key, "x", { ...forever, keepTtl: true })] }),
    () => clerk.lease(forever),
  ];
  for (const call of refused) assertEquals((await assertRejects(call, ClerkError, "ttlMs")).code, "invalid");
  assertEquals((await assertRejects(() => clerk.increment(key, 1, forever), ClerkError)).code, "notANumber");
  assertEquals([await clerk.get(key), await clerk.ttl(key) !== null], ["text", true]);
});
