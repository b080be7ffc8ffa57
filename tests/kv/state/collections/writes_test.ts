/** What writes do to a collection; the numbers are the invariants of `kv/state/collections/mod.ts`. */
import { assert, assertEquals } from "@std/assert";
import { type Operation, scopeOfOperation } from "../../../../kv/operations/mod.ts";
import type { WriteStep } from "../../../../kv/operations/steps.ts";
import { entriesOf, indexerOf, specOf } from "../../../../kv/state/collections/index_keys.ts";
import { labelOf, parseRefusal, refused } from "../../../../kv/state/collections/refusals.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { by, declaration, Driver, listOf, oldCatalog, put, remove, transaction, uniqueBy } from "./driver.ts";

const email = uniqueBy("email");
const tags = by("tags[]");
const catalogKey = "u@meta/catalog";
const withTtl = (key: string, value: unknown, ttlMs: number) =>
  ({ ...put(key, value), kind: "putWithTtl", ttlMs }) as const;

function users(version = currentVersion): Driver {
  const driver = new Driver(version);
  driver.declare("u", email, tags);
  driver.run(put("u/1", { email: "a", tags: ["x", "y", "x"] }), put("u/2", { email: "b" }));
  return driver;
}

/** A transaction as clients of release 0.15 send it. */
function asOldClient(driver: Driver, ...steps: WriteStep[]): Operation {
  return transaction(steps, [{ kind: "version", key: catalogKey, version: driver.store.versionOf(catalogKey) }]);
}

Deno.test("collections: entries have the stored format", () => {
  const keysOf = (index: typeof email, doc: Record<string, unknown>): string[] | undefined =>
    entriesOf([indexerOf(index)], "7", doc)[0]?.map(({ key }) => key);
  assertEquals(keysOf(by("a", "b.c", "id"), { a: true, b: { c: null }, id: 1 }), ["b1#-#s7#7"]);
  const numbers = ["n8#", "nbff#", "n400fffffffffffff#", "nbfb999999999999a#", "nfff#"];
  assertEquals(keysOf(uniqueBy("a[]"), { a: [-0, 0, 1, -1, 0.1, Infinity] }), numbers);
  assertEquals(keysOf(uniqueBy("a[]"), { a: ["a #%&\ud800", null] }), ["sa%20%23%25&\ud7ffd800#", "-#7"]);
  assertEquals([keysOf(by("a[]"), {}), keysOf(by("a[]"), { a: false })], [[], ["b0#7"]]);
  for (const a of [{}, [[]], "x".repeat(4_095), listOf(2_001, Number)]) {
    assertEquals(keysOf(by("a[]"), { a }), undefined);
  }
  // Without entries, nothing would count the work on the other fields. So they are not read.
  for (const b of [[], null]) assertEquals(keysOf(by("a[]", "b[]", "c"), { a: listOf(2_001, Number), b, c: {} }), []);
  // Release 0.15 admitted these.
  assertEquals(keysOf(by("a[]"), { a: listOf(116, (n) => `${n}`.padEnd(4_093, "x")) })?.length, 116);
  assertEquals(keysOf(by("a[]"), { a: listOf(9_000, (n) => n % 2) })?.length, 2);
});

Deno.test("collections: a refusal survives any fields and ids", () => {
  const label = labelOf(by("a /\nb", `${"x".repeat(93)}\u{1f600}`));
  assert(label.isWellFormed() && label.length === 100);
  assertEquals(parseRefusal(refused("taken", 3, label, "i d").message), {
    code: "taken",
    position: 3,
    label,
    holder: "i d",
  });
  assertEquals(parseRefusal("the 3 a/b"), null);
});

Deno.test("collections 1: a catalog is a plain key before version 11, and declares a collection after it", () => {
  const driver = new Driver(10);
  driver.run(put(catalogKey, oldCatalog(email)), put("u/1", "no JSON"), put("u/2", { email: "a" }), put("u@i/x", ""));
  assertEquals([driver.keys("u@"), driver.lead()], [["u@i/x", catalogKey], 0]);
  assertEquals(driver.store.read(catalogKey).value, oldCatalog(email));
  for (const replica of [driver.restarted(), driver]) {
    replica.switchTo(currentVersion);
    assertEquals(replica.apply(put("u/3", "no JSON")), refused("notAnObject"));
    // None of these is a record or a reserved key.
    replica.run(...["u/", "u/3/x", `u/${"x".repeat(513)}`, "u@x", "uu/3"].map((key) => put(key, "no JSON")));
  }
});

Deno.test("collections 2: a command may swap or move unique values, but not repeat one", () => {
  const driver = users();
  driver.run(transaction([put("u/1", { email: "b" }), put("u/2", { email: "a" })]));
  assertEquals([driver.ids("u", email), driver.ids("u", tags)], [["2", "1"], []]);
  driver.run({ kind: "rename", key: "u/2", to: "u/3" }, { kind: "rename", key: "u/1", to: "plain" });
  assertEquals(driver.ids("u", email), ["3"]);
  const twice = transaction([put("u/4", { email: "c" }), put("u/5", "{}"), put("u/5", { email: "c" })]);
  assertEquals(driver.apply(twice), refused("taken", 2, "email", "4"));
  assertEquals(driver.apply(put("u/4", { email: "a" })), refused("taken", 0, "email", "3"));
  driver.run(put("u/4", { email: null }), put("u/5", {}));
  assertEquals(driver.count("u", email), 3);
});

Deno.test("collections 2: the quota applies to records and entries together, and to the net effect", () => {
  const driver = users();
  driver.run({ kind: "setQuota", bytes: driver.store.bytes + driver.store.bytesOf("u/3", '{"email":"c"}') + 1 });
  assertEquals(driver.apply(put("u/3", { email: "c" })), { kind: "failed", reason: "storeFull" });
  driver.store.setQuota(1);
  driver.run(put("u/1", { email: "a", note: "longer, but with fewer entries" }));
  driver.run(transaction([put("u/3", { email: "c" }), remove("u/2")]));
  const growing = transaction([put("u/4", {}), remove("plain")]);
  assertEquals(driver.apply(growing), { kind: "operationFailed", position: 0, reason: "storeFull" });
});

Deno.test("collections 3: a refused command changes nothing", () => {
  const driver = users();
  driver.run(withTtl("u/3", {}, 50));
  const lease = Number(driver.apply({ kind: "grantLease", ttlMs: 100 }));
  driver.run({ kind: "putWithLease", key: "leased", value: "{}", lease });
  const { store, expiries, leases } = driver.machine.state;
  const state = () => [
    store.hash(),
    store.bytes,
    store.deletedVersion,
    store.changeCount,
    expiries.size,
    leases.keyCount,
  ];
  const before = state();
  const cases: [Operation, unknown][] = [
    [transaction([remove("u/3"), remove("u/2"), put("u/9", { email: "a" })]), refused("taken", 2, "email", "1")],
    [transaction([put("v@meta/catalog", oldCatalog()), put("v/1", "[]")]), refused("notAnObject", 1)],
    [put("u/3", { tags: [{}] }), refused("unindexable", 0, "tags[]")],
    [{ kind: "append", key: "u/1", value: " " }, refused("notAnObject")],
    [{ kind: "increment", key: "u/9", by: 1 }, refused("notAnObject")],
    [{ kind: "putWithLease", key: "u/3", value: "{}", lease }, refused("leased")],
    [{ kind: "rename", key: "leased", to: "u/9" }, refused("leased")],
  ];
  for (const [operation, outcome] of cases) assertEquals([driver.apply(operation), state()], [outcome, before]);
  assertEquals(driver.store.collections.names(), ["u"]);
});

Deno.test("collections 4: an expired record is never read, and its deletion spares the next holder's entry", () => {
  const driver = users();
  driver.run(...listOf(8, (n) => put(`u/p${n}`, { tags: ["x"] })), withTtl("u/3", { email: "c", tags: ["x"] }, 5));
  driver.wait(5);
  // The first count subtracts the entries of expired records, and the second checks each entry.
  assertEquals(
    [driver.count("u", tags), driver.count("u", email, { from: "s" }), driver.count("u", null)],
    [10, 2, 10],
  );
  driver.run(put("u/4", { email: "c" }));
  driver.lead();
  assertEquals([driver.ids("u", email, { from: "s" }), driver.keys("u/3")], [["1", "2", "4"], []]);
  assertEquals(driver.keys("u@i/").length, 21);
});

Deno.test("collections 4: a record that a new index cannot hold still loses its entries in the others", () => {
  using _ = setThresholds({ "kvWork.step": 1 });
  const driver = users();
  driver.run(put("u/9", { tags: listOf(1_500, String), a: listOf(1_500, String) }), declaration("u", [by("a[]")]));
  driver.run(remove("u/9"));
  assertEquals(driver.count("u", tags), 2);
});

Deno.test("collections 8: nobody else changes a reserved key", () => {
  const driver = users();
  driver.run(put("plain", oldCatalog()));
  const hash = driver.store.hash();
  for (const key of [driver.keys("u@i/")[0], "u@i/new", catalogKey, "u@meta/progress"]) {
    const operations: Operation[] = [
      put(key, "1"),
      remove(key),
      transaction([remove(key)]),
      { kind: "append", key, value: " " },
      { kind: "increment", key, by: 1 },
      { kind: "expire", key, ttlMs: 1 },
      { kind: "persist", key },
      { kind: "rename", key, to: "other" },
      { kind: "rename", key: "plain", to: key },
    ];
    for (const operation of operations) {
      assertEquals(driver.apply(operation), refused("reserved"), operation.kind + key);
    }
  }
  for (const prefix of ["u@", "u@i/", "u@m", catalogKey, driver.keys("u@i/")[0]]) {
    assertEquals(driver.apply({ kind: "deletePrefix", prefix, limit: 9 }), refused("reserved"), prefix);
  }
  assertEquals(driver.store.hash(), hash);
});

Deno.test("collections 8: only a put turns a plain key into a catalog, and a declaration replaces no other value", () => {
  const driver = new Driver();
  driver.run(put("plain", oldCatalog()), put(catalogKey, oldCatalog().slice(0, -1)));
  assertEquals(driver.apply({ kind: "append", key: catalogKey, value: "}" }), refused("reserved"));
  assertEquals(driver.apply({ kind: "rename", key: "plain", to: catalogKey }), refused("reserved"));
  assertEquals(driver.apply(declaration("u", [])), refused("reserved"));
  driver.run({ kind: "append", key: catalogKey, value: " " }, put("u/1", "no JSON"), remove(catalogKey));
});

Deno.test("collections 8: a put of a catalog only adds its definitions", () => {
  const driver = users();
  const forged = JSON.stringify({ format: 1, indexes: [{ tag: "x", ...by("age"), ready: true, kept: true }] });
  driver.run(withTtl(catalogKey, forged, 1));
  const indexes = driver.catalog("u")!.indexes;
  assertEquals(indexes.map(({ tag, ready, kept }) => [tag.length, ready, kept]).at(-1), [8, false, undefined]);
  assertEquals([indexes.length, driver.machine.state.expiries.size], [3, 0]);
  driver.lead();
  assertEquals(driver.ids("u", by("age")), ["1", "2"]);
  assertEquals(driver.apply({ ...put(catalogKey, forged), kind: "putIfVersion", version: 1 }), {
    kind: "versionMismatch",
    version: driver.store.versionOf(catalogKey),
  });
  // A token for the catalog alone must not govern the records.
  assertEquals(scopeOfOperation(put(catalogKey, forged)), [catalogKey, "u/"]);
  assertEquals(scopeOfOperation(declaration("u", [])), ["u/", "u@"]);
});

Deno.test("collections 8: the write of an entry is refused, even if its transaction compares the catalog", () => {
  const driver = users();
  assertEquals(driver.apply(asOldClient(driver, put("u@i/wrong", "3"))), refused("reserved"));
});

Deno.test("collections 8: the put of a catalog tries a failed index again", () => {
  const driver = users();
  const catalog = put(catalogKey, oldCatalog(email, tags, by("age")));
  driver.run(put("u/4", { age: {} }), catalog);
  driver.lead();
  const failures = () => driver.store.collections.get("u")?.catalog.failures.length;
  assertEquals(failures(), 1);
  driver.run(put("u/4", { age: 7 }), catalog);
  driver.lead();
  assertEquals([failures(), driver.ids("u", by("age")).includes("4")], [0, true]);
});

Deno.test("collections 8: at version 12, a client of 0.15 writes records, and hears what the store will not do", () => {
  const driver = users(12);
  const entries = driver.keys("u@i/");
  driver.run(asOldClient(driver, remove(entries[0]), put("u@i/wrong", "3"), put("u/3", { email: "c" })));
  assertEquals([driver.ids("u", email), driver.keys("u@i/").length], [["1", "2", "3"], entries.length + 1]);
  const replace = (...indexes: (typeof email)[]) =>
    driver.apply(asOldClient(driver, put(catalogKey, oldCatalog(...indexes))));
  assertEquals([replace(email), replace(email, tags, tags)], [refused("reserved"), refused("reserved")]);
  driver.run(put("u/4", { age: {} }));
  assertEquals(replace(email, tags, by("age")), 1);
  driver.lead();
  // Otherwise it would declare the index again and again.
  assertEquals(replace(email, tags, by("age")), refused("reserved"));
  // Its sync() deletes the entries of dropped indexes.
  driver.store.put("u@i/gone/x", "1");
  assertEquals(driver.apply({ kind: "deletePrefix", prefix: "u@i/gone/", limit: 9 }), 1);
});

Deno.test("collections 8: a prefix deletion removes records with their entries, and the catalog after them", () => {
  const driver = users();
  driver.run(put("u/1/nested", ""));
  assertEquals(driver.apply({ kind: "deletePrefix", prefix: "u/1", limit: 9 }), 2);
  assertEquals(driver.keys("u@i/").length, 1);
  using _ = setThresholds({ "kvWork.step": 1 });
  driver.run(put("u/3", {}), declaration("u", [by("age")]));
  // A command that ends early adds its limit.
  assertEquals(listOf(2, () => driver.apply({ kind: "deletePrefix", prefix: "u", limit: 9 })), [10, 10]);
  assertEquals(driver.keys(), [catalogKey, "u@meta/progress"]);
  assertEquals([driver.apply({ kind: "deletePrefix", prefix: "u", limit: 1 }), driver.keys()], [1, []]);
});

Deno.test("collections: a comparison needs the declaration and a kept index, and counts entries", () => {
  const driver = users();
  const holds = (key: string, index: string, to: string | null, count: number) =>
    driver.apply(transaction([], [{ kind: "records", key, index, from: "", to, count }]));
  assertEquals([holds("u/", "", "", 0), holds("v/", "", "", 0), holds("u/", specOf(by("age")), "", 0)], [1, 0, 0]);
  assertEquals(
    [holds("u/", specOf(tags), null, 2), holds("u/", specOf(tags), null, 1), holds("u/", "", "2", 1)],
    [1, 0, 1],
  );
});
