/** The charges and the hash of a compact store, and the switch to them. */
import { assert, assertEquals, assertLessOrEqual, assertNotEquals } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { owned } from "../../../kv/state/entry.ts";
import { entryOf, withVersion } from "../../../kv/state/new_entry.ts";
import { Store } from "../../../kv/state/store.ts";
import type { Value } from "../../../kv/values.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { storeAt } from "../replica.ts";
import { received } from "../../support/operations.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { drawVariedWrite } from "../../support/varied_writes.ts";

const legacyVersion = firstVersions.isCompact - 1;

Deno.test("charges: a key costs its UTF-8, its value and 48 bytes, and an index entry its values, its id and 32", () => {
  const store = new Store();
  const added = (key: string, value: Value): number => {
    const before = store.bytes;
    const predicted = store.bytesOf(key, value) + store.bytesOfStems([], [key]);
    store.put(key, value);
    assertEquals(store.bytes - before, predicted, key);
    return predicted;
  };
  assertEquals(added("a", "x".repeat(999) + "é"), 1 + 1_001 + 48);
  assertEquals(added("ключ", "天😀"), 8 + 7 + 48);
  assertEquals(added("b", new Uint8Array(10)), 1 + 10 + 48);
  assertEquals(added("users@i/1/sAda#17", "17"), (10 + 100) + 7 + 32);
  assertEquals(added("users@i/1/sBob#18", "18"), 7 + 32);
  assertEquals(added("users@i/1/sEve#", "19"), 5 + 2 + 32);
  assertEquals(added("users@i/1/sIan#7", new TextEncoder().encode("7")), 6 + 1 + 32);
});

Deno.test("charges: a stem counts against the quota, and is freed with its last entry", () => {
  const [first, second] = ["users@i/1/b0#7", "users@i/1/b1#7"];
  assertEquals(new Store({ maxBytes: 145 }).put(first, "7"), { kind: "failed", reason: "storeFull" });
  const store = new Store({ maxBytes: 146 });
  assertEquals(store.put(first, "7"), 1);
  assertEquals([store.bytesOfStems([first], [second]), store.bytesOfStems([first], [])], [0, -110]);
  assertEquals(store.bytesOfStems([], ["users@i/2/b0#7", "users@i/2/b0#8"]), 110);
  store.delete(first);
  assertEquals(store.bytes, 0);
});

Deno.test("charges: a compact shard may exceed the initial quota, if its group has the space", () => {
  for (const [store, quotaBytes] of [[storeAt(legacyVersion), 2 ** 31], [new Store(), 2 ** 33]] as const) {
    assertEquals(store.withSharedQuota(2 ** 33, () => store.quotaBytes), quotaBytes);
  }
});

Deno.test("charges: a sorted run has the effect of single writes, also on keys that exist", () => {
  const keys = ["a", "u@i/1/b0#7", "u@i/1/b1#8", "u@i/2/sx#", "z"];
  const values = ["é", "7", "8", "9", "x".repeat(9_000)];
  for (const isCompact of [false, true]) {
    const [run, singly] = [0, 1].map(() => isCompact ? new Store() : storeAt(legacyVersion));
    for (const store of [run, singly]) for (const key of [keys[0], keys[2]]) store.put(key, "old");
    run.putAllUnlimited(keys, values);
    keys.forEach((key, at) => singly.put(key, values[at]));
    assertEquals([run.bytes, run.hash(), contentsOf(run)], [singly.bytes, singly.hash(), contentsOf(singly)]);
  }
});

function contentsOf(store: Store): { key: string; value: Value; version: number }[] {
  return Array.from(store.entries.range(), ([key, entry]) => ({
    key,
    value: owned(entry).value,
    version: entry.version,
  }));
}

/** The charge according to the documentation. */
function documentedCharge(store: Store): number {
  const sizeOf = (value: Value) => typeof value === "string" ? new TextEncoder().encode(value).length : value.length;
  const stems = new Set<string>();
  let bytes = 0;
  for (const { key, value } of contentsOf(store)) {
    const stem = /^[^@]+@i\/[0-9a-z]{1,8}\//.exec(key)?.[0];
    if (stem === undefined) {
      bytes += sizeOf(key) + sizeOf(value) + 48;
      continue;
    }
    if (!stems.has(stem)) bytes += sizeOf(stem) + 100;
    stems.add(stem);
    bytes += sizeOf(key.slice(stem.length)) + (typeof value === "string" && key.endsWith(value) ? 0 : sizeOf(value)) +
      32;
  }
  return bytes;
}

/** Returns a store with the same contents and no history. */
function rebuilt(store: Store): Store {
  const copy = store.accounting.format.isCompact ? new Store() : storeAt(legacyVersion);
  copy.accounting.format.countsMemory = true;
  for (const { key, value, version } of contentsOf(store)) {
    copy.reload(key, withVersion(owned(entryOf(value, 1)), version));
  }
  return copy;
}

function machineAt(clusterVersion: number): KvMachine {
  const machine = new KvMachine();
  machine.usesVersion(clusterVersion);
  machine.bootstrapped(0);
  machine.apply({ kind: "keepVersions", above: 0 }, { sequence: 0, clusterTimeMs: 1 });
  machine.apply({ kind: "put", key: "text", value: "no number" }, { sequence: 1, clusterTimeMs: 1 });
  return machine;
}

function restore(machine: KvMachine, slices: Iterable<Uint8Array>): void {
  const restoring = machine.restoring();
  for (const slice of slices) restoring.push(slice);
  restoring.end();
}

Deno.test("charges: after any history, the totals equal a recomputation, and the switch raises none", () => {
  for (const [seed, smallStoreKeys] of [0, 0, 10, 1_000].entries()) {
    using _ = setThresholds({
      "kvEntry.smallStoreKeys": smallStoreKeys,
      "kvPackedMap.leafSize": 4,
      "kvStems.minCachedStems": 1 + seed,
      "kvStems.maxCachedStems": 3,
    });
    const random = new SeededRandom(seed);
    const machines = [machineAt(legacyVersion), machineAt(currentVersion)];
    const totalsOf = (store: Store) => [store.bytes, store.hash()];
    for (let sequence = 2; sequence < 400; sequence++) {
      const operation = drawVariedWrite(random);
      const outcomes = machines.map((machine) => {
        if (random.integer(50) === 0) restore(machine, machine.snapshot());
        return machine.apply(received(operation).decoded, { sequence, clusterTimeMs: sequence });
      });
      assertEquals(outcomes[0], outcomes[1]);
      if (sequence % 10 !== 0) continue;
      const [legacy, compact] = machines.map(({ state }) => state.store);
      assertEquals([legacy, compact].map(({ accounting }) => accounting.format.isCompact), [false, true]);
      assertEquals(compact.bytes, documentedCharge(compact));
      assertLessOrEqual(compact.bytes, legacy.bytes);
      for (const store of [legacy, compact]) assertEquals(totalsOf(store), totalsOf(rebuilt(store)));
    }
    machines[0].usesVersion(firstVersions.isCompact);
    assertEquals(totalsOf(machines[0].state.store), totalsOf(machines[1].state.store));
  }
});

Deno.test("switch: a snapshot that began before it stays a legacy one", () => {
  using _ = setThresholds({ "kvEntry.smallStoreKeys": 0, "kvPackedMap.leafSize": 4 });
  const machine = machineAt(legacyVersion);
  const random = new SeededRandom(1);
  for (let at = 2; at < 100; at++) machine.apply(drawVariedWrite(random), { sequence: at, clusterTimeMs: at });
  const before = machine.statistics();
  const slices = machine.snapshot();
  machine.usesVersion(firstVersions.isCompact);
  assertNotEquals(machine.statistics().hash, before.hash);
  const copy = new KvMachine();
  restore(copy, slices);
  assertEquals(copy.statistics(), before);
});

Deno.test("switch: a store that still counts encoded bytes then counts memory, and only data needs a snapshot", () => {
  const machine = new KvMachine();
  machine.usesVersion(legacyVersion);
  machine.apply({ kind: "put", key: "k", value: "v" }, { sequence: 1, clusterTimeMs: 1 });
  const { store } = machine.state;
  assertEquals(
    [machine.usesVersion(legacyVersion), store.bytes, store.accounting.format.countsMemory],
    [false, 146, false],
  );
  assertEquals(
    [machine.usesVersion(firstVersions.isCompact), store.bytes, store.accounting.format.countsMemory],
    [true, 50, true],
  );
  assert(!machine.usesVersion(firstVersions.isCompact) && !new KvMachine().usesVersion(firstVersions.isCompact));
});
