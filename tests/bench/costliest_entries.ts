/**
 * `deno run -A tests/bench/costliest_entries.ts [PATTERN]` measures the costliest log entries that the limits on work
 * allow (`kv/state/collections/work.ts`). Each must apply within 200 ms.
 *
 * For a transaction, it searches for the largest size that is not refused, and also times the next one, which is undone.
 * Times are the median of three runs, in milliseconds of this thread's CPU time, in a store of 50,000 records.
 *
 * @module
 */
import process from "node:process";
import type { Operation } from "../../kv/operations/mod.ts";
import type { Step, WriteStep } from "../../kv/operations/steps.ts";
import { specOf } from "../../kv/state/collections/index_keys.ts";
import { by, declaration, Driver, listOf, put, remove, transaction, uniqueBy } from "../kv/state/collections/driver.ts";

const two = [uniqueBy("email"), by("team", "age")];
const user = (n: number, salt = "") => ({
  email: `${salt}${n * 7919 % 1e6}@example.com`,
  team: n % 100,
  age: n + salt,
});
const fill = (item: (n: number) => string, bytes = 1e6): string =>
  `{"list":[${listOf(bytes / (item(99_999).length + 1), item)}]}`;
const emptyObjects = fill(() => "{}");
const distinctMembers = fill((n) => `{"${n.toString(36)}":0}`);
const nested = `{"list":${"[".repeat(5e5)}${"]".repeat(5e5)}}`;
const manyEntries = (n: number) => ({ a: listOf(44, (at) => at * 1e3 + n), b: listOf(45, (at) => at) });
const longEntries = (n: number) => ({ a: [`${n}`.padEnd(1_300)], b: listOf(120, (at) => at) });
const uuid = (n: number): string => `${Math.imul(n, 0x9e3779b1) >>> 0}`.padEnd(36, "f");
const eight = listOf(8, (n) => by(`f${n}`, "at"));
const line = (n: number) => ({ at: n, ...Object.fromEntries(listOf(8, (at) => [`f${at}`, uuid(8 * n + at)])) });
const wide = listOf(116, (n) => by(`f${n}`, "text"));

interface Case {
  readonly prepare?: (driver: Driver) => void;
  /** Without `max`, the operation is timed once, with size 1. */
  readonly operation: (size: number) => Operation;
  readonly max?: number;
}

const steps = (step: (n: number) => WriteStep, max = 10_000): Case => ({
  operation: (size) => transaction(listOf(size, step)),
  max,
});
const reads = (step: Step): Case => ({
  operation: (size) => ({ kind: "txn", comparisons: [], then: listOf(size, () => step), else: [], hasFallback: false }),
  max: 10_000,
});
const counts = (key: string, index: string, count: number): Case => ({
  operation: (size) =>
    transaction([], listOf(size, () => ({ kind: "records", key, index, from: "!", to: null, count }))),
  max: 10_000,
});
const stored = (name: string, count: number, value: (n: number) => unknown, ttlMs = 0) => (driver: Driver): void => {
  for (let n = 0; n < count; n++) {
    const operation = put(`${name}/${n}`, value(n));
    driver.run(ttlMs === 0 ? operation : { ...operation, kind: "putWithTtl", ttlMs });
  }
  driver.wait(ttlMs);
};
const replace = (value: string): Case => ({ prepare: stored("v", 1, () => value), operation: () => put("v/0", value) });
const prefixDeletion = (): Operation => ({ kind: "deletePrefix", prefix: "v/", limit: 10_000 });

const cases: Record<string, Case> = {
  "plain puts": steps((n) => put(`plain/${n * 7919}`, user(n))),
  "plain puts with TTLs and long keys": steps((n) => ({
    ...put(`${n}`.padEnd(300), ""),
    kind: "putWithTtl",
    ttlMs: 9,
  })),
  "appends to values of 1 MB": {
    prepare: stored("plain", 40, () => "x".repeat(1e6)),
    ...steps((n) => ({ kind: "append", key: `plain/${n % 40}`, value: "y" })),
  },
  "deletions of plain values of 8 KB": {
    prepare: stored("plain", 10_000, () => "\u6c34".repeat(2_600)),
    ...steps((n) => remove(`plain/${n}`)),
  },
  "ranges over 50,000 expired keys": {
    prepare: stored("plain", 50_000, () => "", 1),
    ...reads({
      kind: "range",
      prefix: "plain/",
      from: "",
      to: null,
      cursor: null,
      limit: 1,
      reverse: false,
      keysOnly: true,
    }),
  },
  "inserts with two indexes": steps((n) => put(`u/new${n}`, user(n, "new"))),
  "updates of two indexes": steps((n) => put(`u/${n}`, user(n, "new"))),
  "updates that change no entry": steps((n) => put(`u/${n}`, { ...user(n), seen: 1 })),
  "deletions with two indexes": steps((n) => remove(`u/${n * 7919 % 50_000}`)),
  "inserts with eight indexes of random ids": {
    prepare(driver) {
      driver.declare("l", ...eight);
      stored("l", 5_000, line)(driver);
    },
    ...steps((n) => put(`l/${uuid(n)}`, line(5_000 + n)), 2_500),
  },
  "updates that keep 1,980 entries each": {
    prepare: stored("x", 30, manyEntries),
    ...steps((n) => put(`x/${n}`, { ...manyEntries(n), seen: 1 }), 30),
  },
  "inserts of 116 escaped values each": {
    prepare: (driver) => driver.declare("w", ...wide),
    ...steps((n) => put(`w/${n}`, { text: `${n}`.padEnd(1_300) }), 100),
  },
  "inserts with 116 indexes": {
    prepare: (driver) => driver.declare("w", ...wide),
    ...steps((n) => put(`w/${n}`, { text: n * 7919 % 1e3 })),
  },
  "inserts of 1,980 entries each": steps((n) => put(`x/${n}`, manyEntries(n)), 100),
  "inserts of 120 entries of 4 KB each": steps((n) => put(`x/${n}`, longEntries(n)), 100),
  "inserts of 100 KB of distinct members": steps((n) => put(`v/${n}`, fill((at) => `{"${n}${at}":0}`, 1e5)), 40),
  "deletions of 1 MB of distinct members": {
    prepare: stored("v", 6, () => distinctMembers),
    ...steps((n) => remove(`v/${n}`), 6),
  },
  "puts of catalogs of 116 indexes": steps((n) => {
    return put(`n${n}@meta/catalog`, { format: 1, indexes: wide.map((one, at) => ({ tag: `${at}`, ...one })) });
  }, 1_000),
  "counts of 50,000 ids": counts("u/", "", 50_000),
  "counts among 10,000 expired records": {
    prepare: stored("u", 10_000, user, 1),
    ...counts("u/", specOf(two[0]), 40_000),
  },
  "one record: replace 330,000 objects": replace(emptyObjects),
  "one record: replace distinct members": replace(distinctMembers),
  "one record: replace 500,000 levels": replace(nested),
  "one record: replace 116 escaped values": {
    prepare: (driver) => {
      driver.declare("w", ...wide);
      driver.run(put("w/0", { text: " ".repeat(1_300) }));
    },
    operation: () => put("w/0", { text: "!".repeat(1_300) }),
  },
  "a command names expired records of 1 MB": {
    prepare: stored("v", 6, () => distinctMembers, 1),
    operation: () => transaction([], listOf(6, (n) => ({ kind: "version", key: `v/${n}`, version: 0 }))),
  },
  "a command names expired small records": {
    prepare: stored("v", 10_000, user, 1),
    ...steps((n) => remove(`v/${n * 7919 % 10_000}`)),
  },
  "a command names expired plain keys": {
    prepare: stored("plain", 10_000, user, 1),
    ...steps((n) => ({ ...put(`plain/${n * 7919 % 10_000}`, user(n)), kind: "putWithTtl", ttlMs: 9 })),
  },
  "deletePrefix, records of 1 MB": { prepare: stored("v", 6, () => distinctMembers), operation: prefixDeletion },
  "deletePrefix, small records": { prepare: stored("v", 10_000, user), operation: prefixDeletion },
  "expireKeys, 1,980 entries each": {
    prepare: stored("x", 20, manyEntries, 1),
    operation: () => ({ kind: "expireKeys", limit: 500 }),
  },
  "build, small records": { operation: () => declaration("u", [by("age")]) },
  "build, records of 1 MB": { prepare: stored("y", 6, () => distinctMembers), operation: () => declaration("y", two) },
  "sweep": { operation: () => declaration("u", [], "prune") },
};

const base = new Driver();
for (const name of ["u", "v"]) base.declare(name, ...two);
base.declare("x", by("a[]", "b[]"));
stored("u", 50_000, user)(base);

function run(prepared: Driver, operation: Operation): { ms: number; isDone: boolean } {
  const driver = prepared.restarted();
  driver.wait(0);
  const cpuMs = (): number => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  };
  const startMs = cpuMs();
  const outcome = driver.apply(operation);
  return { ms: cpuMs() - startMs, isDone: typeof outcome === "number" || outcome.kind === "results" };
}

for (const [name, { prepare, operation, max }] of Object.entries(cases)) {
  if (!new RegExp(Deno.args[0] ?? "").test(name)) continue;
  const prepared = base.restarted();
  prepare?.(prepared);
  const medianMs = (size: number): string =>
    listOf(3, () => run(prepared, operation(size)).ms).sort((left, right) => left - right)[1].toFixed(0).padStart(4);
  let size = max ?? 1;
  let refused = Infinity;
  if (max !== undefined && !run(prepared, operation(max)).isDone) {
    // The search ends within 3 %.
    for ([size, refused] = [1, max]; refused - size > Math.max(1, size / 32);) {
      const middle = Math.round(Math.sqrt(size * refused) + 0.25);
      if (run(prepared, operation(middle)).isDone) size = middle;
      else refused = middle;
    }
  }
  const undone = refused === Infinity ? "" : `; refused: ${medianMs(refused)} ms`;
  console.log(`${name.padEnd(44)} ${String(max === undefined ? "" : size).padStart(6)} ${medianMs(size)} ms${undone}`);
}
