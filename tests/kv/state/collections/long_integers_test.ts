/** Integers beyond 2^53 in a unique index. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { describeFailure } from "../../../../kv/state/collections/catalog.ts";
import { refused } from "../../../../kv/state/collections/refusals.ts";
import { transact } from "../../../../kv/collections/mod.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { ClerkError } from "../../../../mod.ts";
import { errorOf, name, outcomeOf as codeOf, test, testBoth, usersOf } from "../../collections/shop.ts";
import { Driver, put, transaction, uniqueBy } from "./driver.ts";

/** They round to the same float. */
const [one, other] = ["1524753829371840599", "1524753829371840600"];

function outcomeOf(field: string, first: string, second: string, version = currentVersion): unknown {
  const driver = new Driver(version);
  driver.declare("u", uniqueBy(field));
  const together = driver.apply(transaction([put("u/a", first), put("u/b", second)]));
  driver.run(put("u/a", first));
  const alone = driver.apply(transaction([put("x", ""), put("u/b", second)]));
  assertEquals(together, alone);
  return alone;
}

Deno.test("long integers: only equal ones are duplicates", () => {
  const longInteger = (label = "n") => refused("longInteger", 1, label);
  const taken = (label = "n") => refused("taken", 1, label, "a");
  const cases = [
    ["n", `{"n":${one}}`, `{"n":${other}}`, longInteger()],
    ["n", `{"n":-${one}}`, `{"s":"\\"","n":-${other}}`, longInteger()],
    ["n", `{"n":9007199254740992}`, `{"n":9007199254740993}`, longInteger()],
    ["n[]", `{"n":[1,${one}]}`, `{"n":[${other},"${one}"]}`, longInteger("n[]")],
    ["n", `{"n":${one}}`, `{ "n" : ${one} }`, taken()],
    ["n", `{"n":"${one}"}`, `{"n":"${one}"}`, taken()],
    ["n", `{"n":1,"m":${one}}`, `{"n":1.0,"m":${other}}`, taken()],
    ["n", `{"n":0.${one}}`, `{"n":0.${other}}`, taken()],
    ["n[]", `{"n":[${one},1]}`, `{"n":[${other},1]}`, taken("n[]")],
  ] as const;
  for (const [field, first, second, outcome] of cases) assertEquals(outcomeOf(field, first, second), outcome, second);
  assertEquals(outcomeOf("n", `{"n":${one}}`, `{"n":${other}}`, 11), taken());
});

Deno.test("long integers: a record of a mebibyte, deeply nested or full of escapes, is compared like any other", () => {
  for (const rest of [`${"[".repeat(100_000)}${"]".repeat(100_000)}`, JSON.stringify('"'.repeat(500_000))]) {
    const driver = new Driver();
    driver.declare("u", uniqueBy("n"));
    driver.run(put("u/a", `{"rest":${rest},"n":${one}}`));
    assertEquals(driver.apply(put("u/b", `{"n":${other}}`)), refused("longInteger", 0, "n"));
  }
});

Deno.test("long integers: a build says that it cannot tell them apart", () => {
  const driver = new Driver();
  driver.run(put("u/a", `{"n":${one}}`), put("u/b", `{"n":${other}}`));
  driver.declare("u", uniqueBy("n"));
  const [failure] = driver.catalog("u")!.failures;
  assertStringIncludes(describeFailure("u", failure, failure), '"u/b" and "u/a" have integers beyond 2^53 in n');
});

testBoth("a long integer that collides is refused, and fits as a string", async (users, { clerk }) => {
  await users.sync();
  await clerk.put(`${name}/a`, `{"email":${one}}`);
  const error = await assertRejects(() => clerk.put(`${name}/b`, `{"email":${other}}`), ClerkError, "as strings");
  assertEquals(
    [error.code, (await errorOf(clerk.put(`${name}/b`, `{"email":${one}}`))).code],
    ["invalidRecord", "taken"],
  );
  for (const email of [one, other]) await users.insert({ email });
  assertEquals(await users.count(), 3);
});

test("a transaction's own lookup tells a long integer from a duplicate, as the store does", async (users, world) => {
  await users.sync();
  await world.clerk.put(`${name}/a`, `{"email":${one}}`);
  await users.insert({ id: "b", email: 2 ** 70 });
  await world.add("j");
  const clerk = world.clerkOn("w1");
  const outcomes = [];
  world.work(async (job) => {
    for (const options of [{}, { job }]) {
      for (const email of [Number(other), 2 ** 70]) {
        outcomes.push(await codeOf(transact(clerk, (tx) => usersOf(clerk).insert({ email }, { tx }), options)));
      }
    }
  });
  await world.drained();
  assertEquals(outcomes, ["invalid", "taken", "invalid", "taken"]);
});
