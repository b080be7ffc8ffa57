/** The limit on the memory of parsed catalogs. */
import { assertEquals, assertLessOrEqual, assertStrictEquals } from "@std/assert";
import { setThresholds } from "../../../support/thresholds.ts";
import { by, Driver, listOf, put, uniqueBy } from "./driver.ts";

const email = uniqueBy("email");
const limitOf = (minLength: number): Disposable =>
  setThresholds({ "kvParsedCatalogs.minLength": minLength, "kvParsedCatalogs.lengthPerMib": 0 });

Deno.test("parsed catalogs: all stores of a process keep only the latest ones, and parse the others again", () => {
  // A catalog has more than 100 characters.
  using _ = limitOf(1_000);
  const tenants = listOf(3, () => new Driver()).flatMap((driver) => listOf(20, (n) => ({ driver, name: `t${n}` })));
  const lookUp = ({ driver, name }: typeof tenants[0]) => driver.store.collections.get(name);
  const parsed = tenants.map((tenant) => {
    tenant.driver.declare(tenant.name, email);
    return lookUp(tenant);
  });
  assertStrictEquals(lookUp(tenants.at(-1)!), parsed.at(-1));
  const again = tenants.toReversed().map(lookUp).toReversed();
  assertEquals(again, parsed);
  assertLessOrEqual(again.filter((collection, at) => collection === parsed[at]).length, 10);
});

Deno.test("parsed catalogs: the limit changes no result", () => {
  const run = (minLength: number): unknown[] => {
    using _ = limitOf(minLength);
    const driver = new Driver();
    for (const name of "ab") {
      driver.declare(name, email, by("age"));
      driver.run(...listOf(20, (n) => put(`${name}/${n}`, { email: n })));
    }
    for (const name of "ab") driver.run({ kind: "expire", key: `${name}/0`, ttlMs: 1 });
    driver.wait(5);
    // Each count meets the expired record of the other collection too.
    return [driver, driver.restarted()].flatMap((replica) => [
      [..."ab"].map((name) => replica.count(name, email)),
      replica.apply(put("a/twin", { email: 1 })),
      replica.store.hash(),
    ]);
  };
  const results = run(1);
  assertEquals([results[0], results], [[19, 19], run(1e6)]);
});
