import { assert, assertEquals } from "@std/assert";
import { ConnectTable } from "../../../kv/state/open_kv/table.ts";
import { ExpiryTable } from "../../../kv/state/expiries.ts";
import { IdempotencyTable } from "../../../kv/state/idempotency.ts";
import { LeaseTable } from "../../../kv/state/leases.ts";
import { LockTable } from "../../../kv/state/locks.ts";
import { type Outcome, Store, type WriteFailure } from "../../../kv/state/store.ts";
import { execute } from "../../../kv/operations/mod.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import type { Comparison, Transaction } from "../../../kv/operations/transaction.ts";
import type { Value } from "../../../kv/values.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { measure } from "../../../kv/state/encoded_value.ts";
import { valueOf } from "../../../kv/state/entry.ts";
import { rulesOf } from "../../../kv/legacy/versions.ts";
import { slow } from "../../support/slow.ts";

/** Runs a transaction without leases. */
function transactOn(store: Store, transaction: Transaction): Outcome {
  const state = {
    store,
    leases: new LeaseTable(),
    expiries: new ExpiryTable(),
    locks: new LockTable(),
    table: new ConnectTable(),
    idempotency: new IdempotencyTable(),
    cluster: { rules: rulesOf, quotaBytes: () => Infinity },
  };
  return execute(state, transaction, { sequence: 1, clusterTimeMs: 0 });
}

/** Runs a transaction with these comparisons, and returns the branch that it took. */
function branchOf(store: Store, comparisons: readonly Comparison[]): unknown {
  const outcome = transactOn(store, {
    kind: "transaction",
    comparisons,
    then: [{ kind: "put", key: "branch", value: "then" }],
    else: [{ kind: "put", key: "branch", value: "else" }],
  });
  assertEquals(outcome, store.read("branch").value === "then" ? 1 : 0);
  return store.read("branch").value;
}

Deno.test("transaction: comparisons of versions, values and missing keys decide the branch", () => {
  const store = new Store();
  store.put("text", "t");
  store.put("text", "u");
  store.put("bytes", new Uint8Array([1, 2]));
  store.put("empty", "");
  const cases: [Comparison[], string][] = [
    [[], "then"],
    [[{ kind: "version", key: "text", version: 2 }], "then"],
    [[{ kind: "version", key: "text", version: 1 }], "else"],
    [[{ kind: "version", key: "text", version: 0 }], "else"],
    [[{ kind: "version", key: "missing", version: 0 }], "then"],
    [[{ kind: "value", key: "text", value: "u" }], "then"],
    [[{ kind: "value", key: "text", value: "t" }], "else"],
    [[{ kind: "value", key: "bytes", value: new Uint8Array([1, 2]) }], "then"],
    [[{ kind: "value", key: "bytes", value: new Uint8Array([1]) }], "else"],
    [[{ kind: "value", key: "bytes", value: "\u0001\u0002" }], "else"],
    [[{ kind: "value", key: "empty", value: "" }], "then"],
    [[{ kind: "value", key: "empty", value: new Uint8Array() }], "else"],
    [[{ kind: "value", key: "missing", value: "" }], "else"],
    [[{ kind: "version", key: "text", version: 2 }, { kind: "version", key: "bytes", version: 1 }], "then"],
    [[{ kind: "version", key: "text", version: 2 }, { kind: "version", key: "bytes", version: 2 }], "else"],
  ];
  for (const [comparisons, branch] of cases) {
    assertEquals(branchOf(store, comparisons), branch, JSON.stringify(comparisons));
  }
});

Deno.test("transaction: writes are applied in order, and each sees the earlier ones", () => {
  const store = new Store();
  const outcome = transactOn(store, {
    kind: "transaction",
    comparisons: [],
    then: [
      { kind: "put", key: "k", value: "a" },
      { kind: "append", key: "k", value: "b" },
      { kind: "delete", key: "k" },
      { kind: "append", key: "k", value: "c" },
      { kind: "increment", key: "n", by: 2 },
      { kind: "increment", key: "n", by: 3 },
    ],
    else: [],
  });
  assertEquals(outcome, 1);
  assertEquals([store.read("k").value, store.read("k").version], ["c", 3]);
  assertEquals([store.read("n").value, store.read("n").version], ["5", 4]);
});

Deno.test("transaction: a failed write rolls back all earlier writes, including versions and sizes", () => {
  const failing: [KeyWrite, WriteFailure][] = [
    [{ kind: "append", key: "text", value: new Uint8Array([1]) }, "wrongType"],
    [{ kind: "append", key: "big", value: "x" }, "valueTooLarge"],
    [{ kind: "put", key: "new", value: "x".repeat(3000) }, "storeFull"],
    [{ kind: "increment", key: "text", by: 1 }, "notANumber"],
    [{ kind: "increment", key: "largest", by: 1 }, "outOfRange"],
  ];
  for (const [write, reason] of failing) {
    const store = new Store({ maxBytes: 1024 * 1024 + 2000 });
    store.put("text", "t");
    store.put("bytes", new Uint8Array([1, 2]));
    store.append("bytes", new Uint8Array([3]));
    store.put("big", "x".repeat(1024 * 1024));
    store.put("largest", String(2 ** 48));
    const [hash, bytes, size] = [store.hash(), store.bytes, store.size];
    const before: KeyWrite[] = [
      { kind: "append", key: "text", value: "!" },
      { kind: "put", key: "text", value: "other" },
      { kind: "append", key: "bytes", value: new Uint8Array([4]) },
      { kind: "delete", key: "bytes" },
      { kind: "put", key: "made", value: "x" },
      { kind: "delete", key: "text" },
      { kind: "put", key: "text", value: "y" },
      { kind: "increment", key: "largest", by: -1 },
      { kind: "increment", key: "largest", by: 1 },
    ];
    const outcome = transactOn(store, { kind: "transaction", comparisons: [], then: [...before, write], else: [] });
    assertEquals(outcome, { kind: "operationFailed", position: before.length, reason }, reason);
    assertEquals([store.hash(), store.bytes, store.size], [hash, bytes, size], reason);
    assertEquals(store.append("bytes", new Uint8Array([9])), 3);
    assertEquals(
      store.read("bytes").value,
      new Uint8Array([1, 2, 3, 9]),
      "the free capacity of the buffer can be reused",
    );
  }
});

Deno.test("transaction: a deletion that is rolled back does not affect the versions of new keys", () => {
  const store = new Store();
  for (const value of ["1", "2", "3"]) store.put("a", value);
  store.put("text", "t");
  const then: KeyWrite[] = [{ kind: "delete", key: "a" }, { kind: "put", key: "new", value: "" }];
  const refused: KeyWrite = { kind: "increment", key: "text", by: 1 };
  const failure = transactOn(store, { kind: "transaction", comparisons: [], then: [...then, refused], else: [] });
  assertEquals(failure, { kind: "operationFailed", position: 2, reason: "notANumber" });
  assertEquals(store.put("other", ""), 1);
  assertEquals(transactOn(store, { kind: "transaction", comparisons: [], then, else: [] }), 1);
  assertEquals(store.read("new").version, 4);
});

slow.test("transaction: random transactions are atomic, and match the same writes applied one by one", () => {
  let failures = 0;
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const pick = (count: number): number => Math.floor(random() * count);
    const store = new Store();
    const value = (): string | Uint8Array => random() < 0.2 ? new Uint8Array(pick(4)) : String(pick(100));
    const write = (): KeyWrite => {
      const key = `k${pick(8)}`;
      const kind = (["put", "append", "delete", "increment"] as const)[pick(4)] ?? "put";
      if (kind === "delete") return { kind, key };
      return kind === "increment" ? { kind, key, by: pick(10) } : { kind, key, value: value() };
    };
    for (let round = 0; round < 100; round++) {
      const entries = (): { key: string; value: Value; version: number }[] =>
        [...store.entries.range()].map(([key, entry]) => ({ key, value: valueOf(entry), version: entry.version }));
      const before = entries();
      const [hash, deletedVersion] = [store.hash(), store.deletedVersion];
      const writes = Array.from({ length: pick(8) }, write);
      const outcome = transactOn(store, { kind: "transaction", comparisons: [], then: writes, else: [] });
      if (typeof outcome !== "number") {
        assertEquals(outcome.kind, "operationFailed");
        failures++;
        assertEquals(store.hash(), hash, `seed ${seed}`);
        assertEquals([entries(), store.deletedVersion], [before, deletedVersion]);
        continue;
      }
      // Applied one by one to a copy, the same writes produce the same store.
      const copy = Object.assign(new Store(), { deletedVersion });
      for (const entry of before) copy.reload(entry.key, { ...entry, ...measure(entry.value), legacy: null });
      for (const one of writes) {
        assertEquals(transactOn(copy, { kind: "transaction", comparisons: [], then: [one], else: [] }), 1);
      }
      assertEquals([copy.hash(), copy.bytes], [store.hash(), store.bytes], `seed ${seed}`);
    }
  }
  assert(failures > 100, `only ${failures} transactions were refused`);
});
