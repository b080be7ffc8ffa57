/** Invariant 9 of `kv/state/collections/mod.ts`: a collection deletes no key that is not its own. */
import { assertEquals, assertRejects } from "@std/assert";
import { refused } from "../../../../kv/state/collections/refusals.ts";
import { ClerkError } from "../../../../mod.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { name, testBoth } from "../../collections/shop.ts";
import { by, declaration, Driver, listOf, oldCatalog, put, transaction, uniqueBy } from "./driver.ts";

const email = uniqueBy("email");
const catalogKey = "u@meta/catalog";
const foreignKeys = ["u@i/", "u@i/ada", "u@i/by-email/ada", "u@i/0/sam", "u@i/0/sam#x", "u@meta/progress", "u@meta/x"];

Deno.test("collections 9: no declaration takes over a foreign key", () => {
  for (const key of foreignKeys) {
    const driver = new Driver();
    driver.run(put(key, "1"), put("u@i/00/sa#", "a"));
    const hash = driver.store.hash();
    const catalog = put(catalogKey, oldCatalog(email));
    const attempts = [
      [declaration("u", []), refused("occupied")],
      [declaration("u", [email]), refused("occupied")],
      [declaration("u", [email], "prune"), refused("occupied")],
      [declaration("u", [], "drop"), 0],
      [{ kind: "buildIndexes", key: "u/" }, 0],
      [catalog, refused("occupied")],
      [transaction([put("x", ""), catalog]), refused("occupied", 1)],
    ] as const;
    for (const [operation, outcome] of attempts) assertEquals(driver.apply(operation), outcome, key);
    assertEquals([driver.lead(), driver.store.hash()], [0, hash], key);
  }
});

Deno.test("collections 9: an entry of cluster version 11 still deletes such a key", () => {
  const driver = new Driver(11);
  driver.run(put("u@i/by-email/ada", "1"), declaration("u", []));
  assertEquals(driver.keys(), [catalogKey]);
});

Deno.test("collections 9: what a former collection has left is swept, and other keys with an @ do not prevent that", () => {
  const driver = new Driver();
  const others = ["u@", "u@i", "u@index/a", "u@migrations/a", "uu@i/a"];
  driver.run(...others.map((key) => put(key, "1")));
  driver.run(put("u@i/t0/sa#", "a"), put("u@i/t1/n8#-#a", "a"), put("u@i/t1/~progress", { after: "a", done: 1 }));
  driver.run(put("u@meta/progress", { tag: "t0", done: 1, phase: "fill", after: "a" }), declaration("u", []));
  assertEquals(driver.keys(), [...others, catalogKey].sort());
});

Deno.test("collections 9: a declaration checks a bounded number of leftovers", () => {
  const driver = new Driver();
  for (let n = 0; n < 25_000; n++) driver.store.putUnlimited(`u@i/t0/s${n}#`, "a");
  assertEquals(driver.apply(declaration("u", [])), refused("occupied"));
});

Deno.test("collections 9: keys beside a collection of release 0.15 survive its adoption, a prune and a drop", () => {
  using _ = setThresholds({ "kvWork.step": 1 });
  const driver = new Driver(10);
  const foreign = [...foreignKeys.filter((key) => key.startsWith("u@i/")), "u@i/z/1", "u@i/z/2"].sort();
  driver.run(...foreign.map((key) => put(key, "1")), put(catalogKey, oldCatalog(email)));
  for (const id of "abc") driver.run(put(`u/${id}`, { email: id }), put(`u@i/t0/s${id}#`, id));
  driver.run(...listOf(3, (n) => put(`u@i/gone/s${n}#`, "a")));
  driver.switchTo(currentVersion);
  driver.lead();
  const entries = ["u@i/t0/sa#", "u@i/t0/sb#", "u@i/t0/sc#"];
  assertEquals(driver.keys("u@i/"), [...foreign, ...entries].sort());
  driver.run(declaration("u", [by("age")], "prune"));
  driver.lead();
  assertEquals([driver.keys("u@i/t0/"), driver.count("u", by("age"))], [[], 3]);
  while (driver.apply(declaration("u", [], "drop")) === 1);
  assertEquals(driver.keys("u@"), foreign);
});

testBoth("the first write is refused beside a foreign key, until that key is moved", async (users, { clerk }) => {
  const key = `${name}@i/by-email/ada`;
  await clerk.put(key, "1");
  for (const call of [() => users.insert({ email: "a" }), () => users.sync({ prune: true })]) {
    assertEquals((await assertRejects(call, ClerkError, "move or delete them")).code, "reserved");
  }
  await users.drop();
  await clerk.rename(key, "{q}/by-email/ada");
  await users.insert({ email: "a" });
  assertEquals([await users.count(), await clerk.get("{q}/by-email/ada")], [1, "1"]);
});
