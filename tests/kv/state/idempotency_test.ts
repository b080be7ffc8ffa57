/** The store's idempotency keys, at the level of the state machine. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { idempotencyReserveBytes } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { BareOperation } from "../../../kv/operations/mod.ts";
import { setMutationOf } from "../../../kv/state/open_kv/snapshot_entries.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { slow } from "../../support/slow.ts";

const storeFull = { kind: "failed", reason: "storeFull" } as const;

function storeOf(maxBytes: number, version = currentVersion) {
  const machine = new KvMachine({ maxBytes });
  machine.usesVersion(version);
  machine.bootstrapped(0);
  let sequence = 0;
  const run = (id: number, operation: BareOperation, clusterTimeMs = 1): Outcome => {
    const key = { owner: "", id: String(id), fingerprint: "", retentionMs: 100, isAttempt: false };
    const usesReserve = operation.kind === "delete";
    const keyed = { kind: "idempotent", ...key, usesReserve, operations: [operation] } as const;
    return machine.apply(keyed, { sequence: ++sequence, clusterTimeMs });
  };
  return { machine, run };
}

for (const version of [firstVersions.limitsRecords - 1, currentVersion]) {
  Deno.test(`idempotency keys: a full store of version ${version} refuses new ones, answers repeats, and can be emptied with them`, () => {
    const { machine, run } = storeOf(10_000, version);
    const put = { kind: "put", key: "k", value: "v".repeat(2_000) } as const;
    let id = 0;
    while (typeof run(id, put) === "number") id++;
    assert(id > 10 && machine.state.store.bytes <= 10_000, `${id} keys use ${machine.state.store.bytes} bytes`);
    assertEquals(run(id, put), storeFull);
    assertEquals((run(0, put) as { kind: string }).kind, "replayed");
    assertEquals(run(-1, { kind: "delete", key: "k" }), 1);
    assertEquals(run(id, { ...put, value: put.value.repeat(2) }), storeFull);
    assertEquals(typeof run(id, { ...put, value: "" }), "number", "storeFull must not be stored as the result");
    while (typeof run(++id, { kind: "delete", key: "missing" }) === "number");
    assert(machine.state.store.bytes <= 10_000 + idempotencyReserveBytes);
  });
}

slow.test("idempotency keys: new keys alone remove the expired ones, at any rate", () => {
  const { machine, run } = storeOf(1_000_000);
  for (let id = 0; id < 5_000; id++) run(id, { kind: "delete", key: "k" }, 1 + Math.floor(id / 5));
  assertEquals(machine.state.idempotency.size, 500);
});

Deno.test("idempotency keys: a snapshot keeps their results, expiry times, charges and digest", () => {
  const { machine, run } = storeOf(10_000_000);
  const value = new Uint8Array(100_000).fill(0xff);
  run(0, { kind: "put", key: "k", value });
  const digest = machine.digest();
  const then = [{ kind: "get", key: "k" }] as const;
  for (const id of [1, 2, 3]) run(id, { kind: "txn", comparisons: [], then, else: [], hasFallback: false }, 10 * id);
  assertNotEquals(machine.digest(), digest);
  const restored = new KvMachine();
  const restoring = restored.restoring();
  for (const slice of machine.snapshot()) restoring.push(slice);
  restoring.end();
  const stateOf = (one: KvMachine): unknown[] => [one.digest(), one.statistics(), one.nextExpiryMs(0)];
  assertEquals(stateOf(restored), stateOf(machine));
  assertEquals(restored.apply({ kind: "expireIdempotencyKeys", limit: 9 }, { sequence: 9, clusterTimeMs: 119 }), 2);
});

Deno.test("idempotency keys: a write and its record fit into the quota together", () => {
  for (let length = 500; length < 1_000; length += 50) {
    const { machine, run } = storeOf(1_000);
    run(0, { kind: "put", key: "k", value: "v".repeat(length) });
    assert(machine.state.store.bytes <= 1_000, `a value of ${length} bytes`);
  }
});

Deno.test("idempotency keys: no form of a refusal for lack of space is stored", () => {
  const put = { kind: "put", key: "k", value: "v".repeat(3_000) } as const;
  const entry = { key: "\x02k\0", data: new Uint8Array(3_000), encoding: "bytes", expiresAtMs: 0 } as const;
  const operations: BareOperation[] = [
    { kind: "transaction", comparisons: [], then: [put], else: [] },
    { kind: "connectWrite", checks: [], mutations: [setMutationOf(entry)] },
  ];
  for (const operation of operations) {
    const { machine, run } = storeOf(6_000);
    run(0, { ...put, key: "other" });
    assertNotEquals(typeof run(1, operation), "number");
    assertEquals(machine.state.idempotency.size, 1, operation.kind);
    run(2, { kind: "delete", key: "other" });
    assertEquals(typeof run(1, operation), "number");
  }
});
