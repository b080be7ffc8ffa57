/** Bounded work: invariant 7 of `kv/state/collections/mod.ts`. `tests/bench/costliest_entries.ts` has the times. */
import { assert, assertEquals } from "@std/assert";
import type { Operation } from "../../../../kv/operations/mod.ts";
import type { RecordsQuery } from "../../../../kv/operations/records.ts";
import { specOf } from "../../../../kv/state/collections/index_keys.ts";
import { parseRefusal } from "../../../../kv/state/collections/refusals.ts";
import type { Outcome } from "../../../../kv/state/store.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { slow } from "../../../support/slow.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { by, declaration, Driver, listOf, put, remove, transaction, uniqueBy } from "./driver.ts";

const codeOf = (outcome: Outcome): unknown =>
  typeof outcome === "object" && outcome.kind === "refused" ? parseRefusal(outcome.message)?.code : outcome;
/** It counts as more than a whole command, but is parsed fast. */
const heavy = JSON.stringify({ text: ",".repeat(500_000) });
const all: RecordsQuery = {
  kind: "records",
  key: "u/",
  index: "",
  from: "",
  to: null,
  cursor: null,
  limit: 0,
  reverse: false,
};

function withHeavyRecords(ttlMs = 1_000): Driver {
  const driver = new Driver();
  driver.declare("u", by("a"));
  driver.run(...listOf(3, (n) => ({ ...put(`u/${n}`, heavy), kind: "putWithTtl", ttlMs } as const)));
  return driver;
}

Deno.test("work: a write of one record always fits, but two such records do not", () => {
  const driver = withHeavyRecords();
  const guard = { kind: "records", key: "u/", index: "", from: "", to: null, count: 3 } as const;
  assertEquals(driver.apply(transaction([put("u/0", heavy), put("plain", heavy)], [guard])), 1);
  assertEquals(codeOf(driver.apply(transaction([remove("u/0"), remove("u/1")]))), "tooMuchWork");
  assertEquals(driver.count("u", by("a")), 3);
});

Deno.test("work: deletions and builds end early, after at least one record", () => {
  assertEquals(withHeavyRecords().apply({ kind: "deletePrefix", prefix: "u/", limit: 100 }), 101);
  const driver = withHeavyRecords();
  driver.run(declaration("u", [by("b")]));
  assertEquals(driver.keys("u@i/").length, 4);
  driver.wait(1_000);
  assertEquals(driver.apply({ kind: "expireKeys", limit: 100 }), 1);
});

Deno.test("work: the expired records that a command names count, and each attempt deletes some", () => {
  const driver = withHeavyRecords(1);
  driver.wait(1);
  const operation = transaction([], listOf(3, (n) => ({ kind: "version", key: `u/${n}`, version: 0 })));
  assertEquals([codeOf(driver.apply(operation)), driver.keys("u/")], ["tooMuchWork", ["u/1", "u/2"]]);
  assertEquals([codeOf(driver.apply(operation)), driver.keys("u/")], ["tooMuchWork", ["u/2"]]);
  assertEquals(driver.apply(operation), 1);
});

Deno.test("work: plain steps on large values count only in a transaction of more than 128", () => {
  const driver = new Driver();
  driver.run(put("log", "x".repeat(1e6)));
  const appends = (count: number) => transaction(listOf(count, () => ({ kind: "append", key: "log", value: "y" })));
  assertEquals([driver.apply(appends(128)), codeOf(driver.apply(appends(1_000)))], [1, "tooMuchWork"]);
  assertEquals(driver.store.sizeOf("log"), 1e6 + 128);
});

slow.test("work: 10,000 plain steps fit, and so do 5,000 checked inserts with two indexes", () => {
  const driver = new Driver();
  driver.declare("users", uniqueBy("email"), by("team", "age"));
  assertEquals(driver.apply(transaction(listOf(10_000, (n) => put(`plain/${n}`, "x".repeat(100))))), 1);
  const inserts = listOf(5_000, (n) => put(`users/${n}`, { email: `user${n}@example.com`, team: "blue", age: n }));
  assertEquals(driver.apply(transaction(inserts, inserts.map(({ key }) => ({ kind: "version", key, version: 0 })))), 1);
});

slow.test("work: a count in a command is refused alike on a replica that has answered the same query", () => {
  const driver = new Driver();
  driver.declare("u");
  driver.run(...listOf(4_000, (n) => put(`u/${n}`, "{}")));
  const cold = driver.restarted();
  assertEquals(driver.count("u", null), 4_000);
  const counts = (length: number): Operation => transaction([], listOf(length, () => ({ ...all, count: 4_000 })));
  for (const one of [driver, cold]) {
    assertEquals([one.apply(counts(9)), codeOf(one.apply(counts(128)))], [1, "tooMuchWork"]);
  }
  driver.declare("u", by("a"));
  assertEquals(driver.apply(counts(128)), 1);
});

Deno.test("work: a count without an index visits each key once, in slices, and then follows the writes", () => {
  using _ = setThresholds({ "kvNestedCounts.minKeys": 1, "kvRecords.preparedKeys": 2 });
  const driver = new Driver();
  const { preflight } = driver.machine;
  driver.run(...["u/", "u/1", "u/1/a", "u/2", "u/2/a"].map((key) => put(key, "{}")));
  assert(preflight.isTooCostly(all));
  driver.run(put("u/0/a", ""), put("u/3/a", ""), remove("u/"));
  assertEquals([preflight.isTooCostly(all), preflight.isTooCostly(all)], [true, false]);
  driver.run(put("u/4", "{}"), put("u/4/a", ""), remove("u/1/a"));
  assertEquals([preflight.isTooCostly(all), driver.count("u", null)], [false, 3]);
});

Deno.test("work: a page ends at its bytes, or after many nested folders", () => {
  using _ = setThresholds({ "kvFoundPage.bytes": 64, "kvRecords.skipped": 2 });
  const driver = new Driver();
  driver.declare("u", by("a"));
  driver.run(...listOf(9, (n) => put(`u/${n}/x`, "")), ...["u/a", "u/b"].map((key) => put(key, { b: "x".repeat(64) })));
  const sizes = [null, by("a")].map((index) => {
    const page = driver.query("u", index);
    assertEquals(driver.ids("u", index), ["a", "b"]);
    return "entries" in page && page.cursor !== null ? page.entries.length : null;
  });
  assertEquals(sizes, [0, 1]);
  // A cursor cannot leave the bounds.
  const outside = driver.query("u", null, { from: "b", cursor: "" });
  assertEquals("entries" in outside && outside.entries.map(({ key }) => key), ["u/b"]);
});

Deno.test("work: batches are split by their records, also behind a declaration that is not applied yet", () => {
  const driver = withHeavyRecords();
  const { preflight } = driver.machine;
  assertEquals(preflight.costOf(put("v/1", heavy)), 0);
  for (const operation of [remove("u/0"), put("u/9", heavy), transaction([remove("u/0")])]) {
    assert(preflight.costOf(operation) > 500, operation.kind);
  }
  assert(preflight.costOf(remove("u/9")) > 0 && preflight.costOf(put("u/9", { a: 1 })) < 5);
  assert(preflight.costOf(declaration("v", [])) >= 1_000 && preflight.costOf(put("v/1", heavy)) > 500);
  driver.wait(5_000);
  assertEquals(preflight.costOf(put("v/1", heavy)), 0);
});

Deno.test("work: a read of records waits for the log if one of them has expired since", () => {
  const clock = { wallMs: () => 20, monotonicMs: () => 0, after: () => ({ cancel() {} }) };
  const driver = new Driver(currentVersion, { clock });
  driver.declare("u", by("a"));
  driver.run(put("u/1", {}), { ...put("u/2", {}), kind: "putWithTtl", ttlMs: 5 });
  const { machine } = driver;
  const queries = [0, 1, 2].map((limit) => ({ ...all, index: specOf(by("a")), limit }));
  assertEquals(queries.map((query) => machine.preflight.isOutdated(query, machine.query(query), 20)), [
    true,
    false,
    true,
  ]);
  assertEquals(machine.preflight.answerAt(queries[0], 20), { kind: "count", count: 1 });
  assert(machine.preflight.skipShareOf(queries[0]) > 0);
});

Deno.test("collections: the query for catalogs lists them in pages", () => {
  const driver = new Driver();
  for (const name of ["b", "a/b", "a"]) driver.declare(name);
  driver.run(put("ab@meta/catalog", "malformed"));
  const page = (prefix: string, cursor: string | null, limit: number): unknown => {
    const answer = driver.machine.query({ kind: "collections", prefix, cursor, limit });
    return "entries" in answer && [answer.entries.map(({ key }) => key), answer.cursor];
  };
  assertEquals(page("a", null, 1), [["a/b@meta/catalog"], "a/b@meta/catalog"]);
  assertEquals(page("a", "a/b@meta/catalog", 9), [["a@meta/catalog"], null]);
});
