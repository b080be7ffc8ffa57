import { assert, assertEquals } from "@std/assert";
import { maxPageBytes, maxSizedKeys } from "../../../kv/limits.ts";
import { mergedSizes, type PrefixSize, type RangeAnswer } from "../../../kv/operations/answers.ts";
import type { RangeQuery } from "../../../kv/operations/pages.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { endOfPrefix, type Value } from "../../../kv/values.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { slow } from "../../support/slow.ts";

const everything: RangeQuery = {
  kind: "range",
  prefix: "",
  from: "",
  to: null,
  cursor: null,
  limit: 10_000,
  reverse: false,
  keysOnly: false,
};

function answerIn(machine: KvMachine, query: Partial<RangeQuery>): RangeAnswer {
  const page = machine.query({ ...everything, ...query });
  assert("kind" in page && page.kind === "range");
  return page;
}

function pageIn(machine: KvMachine, query: Partial<RangeQuery>): { keys: string[]; cursor: string | null } {
  const { entries, cursor } = answerIn(machine, query);
  return { keys: entries.map(({ key }) => key), cursor };
}

function sizesIn(
  machine: KvMachine,
  query: { prefix?: string; separators?: string; cursor?: string },
): { groups: Record<string, number>; cursor: string | null } {
  const answer = machine.query({ kind: "sizes", prefix: "", separators: "/", cursor: null, ...query });
  assert("kind" in answer && answer.kind === "sizes");
  return { groups: Object.fromEntries(answer.sizes.map(({ prefix, keys }) => [prefix, keys])), cursor: answer.cursor };
}

function put(machine: KvMachine, key: string, value: Value): void {
  machine.apply({ kind: "put", key, value }, { sequence: machine.history.index + 1, clusterTimeMs: 0 });
}

function machineWith(...keys: string[]): KvMachine {
  const machine = new KvMachine();
  for (const key of keys) put(machine, key, `value of ${key}`);
  return machine;
}

Deno.test("range: from, to and prefix select the keys, in order or in reverse", () => {
  const machine = machineWith("a", "b", "b1", "b2", "c", "\uffff");
  assertEquals(pageIn(machine, {}), { keys: ["a", "b", "b1", "b2", "c", "\uffff"], cursor: null });
  assertEquals(pageIn(machine, { reverse: true }).keys, ["\uffff", "c", "b2", "b1", "b", "a"]);
  assertEquals(pageIn(machine, { prefix: "b" }).keys, ["b", "b1", "b2"]);
  assertEquals(pageIn(machine, { prefix: "b", from: "b1" }).keys, ["b1", "b2"]);
  assertEquals(pageIn(machine, { prefix: "b", to: "b2", reverse: true }).keys, ["b1", "b"]);
  assertEquals(pageIn(machine, { prefix: "b", from: "c" }).keys, []);
  assertEquals(pageIn(machine, { prefix: "\uffff" }).keys, ["\uffff"]);
  assertEquals(pageIn(machine, { from: "c", to: "a" }).keys, []);
  assertEquals(pageIn(machine, { to: "" }).keys, []);
});

Deno.test("range: entries have a value and a version, but the value is empty if only keys are requested", () => {
  const machine = machineWith("a", "a");
  put(machine, "b", new Uint8Array([1]));
  assertEquals(answerIn(machine, {}), {
    kind: "range",
    entries: [{ key: "a", version: 2, value: "value of a" }, { key: "b", version: 1, value: new Uint8Array([1]) }],
    cursor: null,
    index: 3,
  });
  const { entries } = answerIn(machine, { keysOnly: true });
  assertEquals(entries, [{ key: "a", version: 2, value: "" }, { key: "b", version: 1, value: "" }]);
});

Deno.test("range: pages follow each other without gap or overlap, for any page size and direction", () => {
  const random = seededRandom(9);
  const keys = Array.from({ length: 500 }, () => Math.floor(random() * 1e6).toString(36));
  const machine = machineWith(...keys);
  const sorted = [...new Set(keys)].sort();
  for (const reverse of [false, true]) {
    for (const limit of [1, 7, 100, 499, 10_000]) {
      for (const bounds of [{}, { prefix: "a" }, { from: "3", to: "k" }]) {
        const found: string[] = [];
        for (let cursor: string | null = null, pages = 0;; pages++) {
          const page = pageIn(machine, { ...bounds, reverse, limit, cursor });
          assert(page.keys.length <= limit && pages <= 500);
          found.push(...page.keys);
          if (page.cursor === null) break;
          assertEquals(page.cursor, page.keys.at(-1));
          cursor = page.cursor;
        }
        const { prefix = "", from = "", to = "~" } = bounds as { prefix?: string; from?: string; to?: string };
        const expected = sorted.filter((key) => key.startsWith(prefix) && key >= from && key < to);
        assertEquals(found, reverse ? expected.reverse() : expected);
      }
    }
  }
});

Deno.test("range: a last page that is exactly full has no cursor, and a page after the last key is empty", () => {
  const machine = machineWith("a", "b", "c");
  assertEquals(pageIn(machine, { limit: 3 }), { keys: ["a", "b", "c"], cursor: null });
  assertEquals(pageIn(machine, { limit: 2 }), { keys: ["a", "b"], cursor: "b" });
  assertEquals(pageIn(machine, { cursor: "c" }), { keys: [], cursor: null });
  assertEquals(pageIn(machine, { cursor: "bb" }), { keys: ["c"], cursor: null });
  assertEquals(
    pageIn(machine, { cursor: "", from: "b" }).keys,
    ["b", "c"],
    "a cursor before the range changes nothing",
  );
  assertEquals(pageIn(machine, { cursor: "z", reverse: true, to: "b" }).keys, ["a"]);
});

Deno.test("range: a page is cut off at the byte limit, but has at least one entry", () => {
  const machine = machineWith();
  for (let n = 0; n < 6; n++) put(machine, `k${n}`, "x".repeat(1024 * 1024 - 100));
  const first = pageIn(machine, {});
  assertEquals(first, { keys: ["k0", "k1", "k2", "k3"], cursor: "k3" });
  assertEquals(pageIn(machine, { cursor: first.cursor }), { keys: ["k4", "k5"], cursor: null });
  assertEquals(pageIn(machine, { keysOnly: true }).keys.length, 6);
  assert(maxPageBytes === 4 * 1024 * 1024);
});

slow.test("count: equals the number of keys in the range", () => {
  const random = seededRandom(4);
  const machine = machineWith(...Array.from({ length: 3000 }, () => Math.floor(random() * 1e6).toString(36)));
  const bound = (): string => Math.floor(random() * 1e6).toString(36).slice(0, 1 + Math.floor(random() * 3));
  for (let round = 0; round < 200; round++) {
    const prefix = random() < 0.5 ? "" : bound().slice(0, 1);
    const selection = { prefix, from: random() < 0.5 ? "" : bound(), to: random() < 0.5 ? null : bound() };
    const count = pageIn(machine, selection).keys.length;
    assertEquals(machine.query({ kind: "count", ...selection }), { kind: "count", count }, JSON.stringify(selection));
  }
});

Deno.test("sizes: counts keys and bytes, grouped by the key segment after the prefix, over several pages if needed", () => {
  const machine = machineWith("a", "photos/1", "photos/2/x", "photos:1", "users/1", "users/2", "z");
  const ask = (prefix: string, separators = "/:", cursor: string | null = null): Readonly<Record<string, number>> => {
    const answer = machine.query({ kind: "sizes", prefix, separators, cursor });
    assert("kind" in answer && answer.kind === "sizes" && answer.cursor === null);
    return Object.fromEntries(answer.sizes.map(({ prefix, keys }) => [prefix, keys]));
  };
  assertEquals(ask(""), { "": 2, "photos/": 2, "photos:": 1, "users/": 2 });
  assertEquals(ask("photos"), { "photos/": 2, "photos:": 1 });
  assertEquals(ask("photos/"), { "photos/": 1, "photos/2/": 1 });
  assertEquals(ask("", "1"), { "": 4, "photos/1": 1, "photos:1": 1, "users/1": 1 });
  assertEquals(ask("", "/:", "photos:1"), { "users/": 2, "": 1 });
  for (let at = 0; at < maxSizedKeys; at++) put(machine, `many/${at}`, "x");
  const sizes: PrefixSize[] = [];
  let [cursor, answers]: [string | null, number] = [null, 0];
  do {
    const answer = machine.query({ kind: "sizes", prefix: "", separators: "/:", cursor });
    assert("kind" in answer && answer.kind === "sizes");
    sizes.push(...answer.sizes);
    cursor = answer.cursor;
    answers++;
  } while (cursor !== null);
  const merged = mergedSizes([sizes]);
  assertEquals([answers, merged[0]?.prefix, merged[0]?.keys], [2, "many/", maxSizedKeys]);
  assertEquals(merged.reduce((sum, { bytes }) => sum + bytes, 0), machine.state.store.bytes);
});

Deno.test("sizes: a separator is a code point, never half of a surrogate pair", () => {
  // Both emoji have the same high surrogate.
  const machine = machineWith("team📁ann", "team📂bob", "📁");
  assertEquals(sizesIn(machine, { separators: "📁" }).groups, { "team📁": 1, "": 1, "📁": 1 });
  assertEquals(sizesIn(machine, { prefix: "team📂", separators: "📂o" }).groups, { "team📂bo": 1 });
});

Deno.test("sizes: a cursor gives no access to keys outside the prefix", () => {
  const machine = machineWith("admin/secret/x", "users/", "users/ann/name", "zebra/x");
  for (const cursor of ["", "admin/", "users"]) {
    assertEquals(sizesIn(machine, { prefix: "users/", cursor }).groups, { "users/": 1, "users/ann/": 1 });
  }
  assertEquals(sizesIn(machine, { prefix: "users/", cursor: "users/" }).groups, { "users/ann/": 1 });
  assertEquals(sizesIn(machine, { prefix: "users/", cursor: "v" }), { groups: {}, cursor: null });
});

Deno.test("sizes: an answer is cut off at the byte limit, and a page has at least one entry however low the limit is", () => {
  using _thresholds = setThresholds({ "kvQueries.sizedBytes": 16, "kvQueries.pageBytes": 1 });
  const machine = machineWith("first/1", "second/1", "third/1");
  assertEquals(sizesIn(machine, {}), { groups: { "first/": 1 }, cursor: "first/1" });
  assertEquals(pageIn(machine, { cursor: "first/1" }), { keys: ["second/1"], cursor: "second/1" });
});

Deno.test("values: endOfPrefix returns the least upper bound of the keys with a prefix", () => {
  assertEquals(endOfPrefix(""), undefined);
  assertEquals(endOfPrefix("a"), "b");
  assertEquals(endOfPrefix("a\uffff"), "b");
  assertEquals(endOfPrefix("\uffff\uffff"), undefined);
  const end = endOfPrefix("a\ud7ff") ?? "";
  assert("a\ud7ff\uffff\uffff" < end && end <= "a\u{10000}");
});

Deno.test("getMany: the answer ends before the value that exceeds the size of a page", () => {
  const machine = new KvMachine();
  put(machine, "k", new Uint8Array(maxPageBytes / 8));
  const answer = machine.query({ kind: "getMany", keys: new Array(9).fill({ key: "k" }) });
  assert("values" in answer);
  assertEquals(answer.values.length, 8);
});
