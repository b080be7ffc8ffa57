/** The invariants of a table whose entries are in slabs. `tests/releases/packed_table_long_test.ts` tests its results. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { CorruptStateError, WrongContentsError } from "../../../../kv/state/corruption.ts";
import { TableReader, tableSlices } from "../../../../kv/state/open_kv/snapshot.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { bytesOf, LocalTable, mutation, u64 } from "../../connect/store.ts";

/** Each frame has two entries. */
function packFrom(keyCount: number): Disposable {
  return setThresholds({ "kvEntry.smallStoreKeys": keyCount, "kvPackedMap.leafSize": 4, "kvSnapshot.frameBytes": 50 });
}

function filled(): LocalTable {
  const local = new LocalTable();
  for (let at = 1; at <= 8; at++) local.do([mutation("set", `key${at}`, bytesOf(`value${at}`))]);
  return local;
}

function snapshotOf({ table }: LocalTable): Buffer {
  return Buffer.concat(Array.from(tableSlices(table), (slice) => slice.slice()));
}

function restored(snapshot: Uint8Array, onWrong?: () => void): LocalTable {
  const reader = new TableReader(onWrong);
  reader.push(snapshot);
  return Object.assign(new LocalTable(), { table: reader.end() });
}

Deno.test("packed table: an answer outlives its record, and a borrowed entry throws", () => {
  using _layout = packFrom(0);
  const local = filled();
  const { ranges } = local.table.read({ ranges: [{ start: "", end: "z", limit: 1, reverse: false }], unless: [] });
  const [, borrowed] = Array.from(local.table.singlePass())[0]!;
  local.do([mutation("set", "key1", bytesOf("other"))]);
  assertEquals(ranges[0]?.values[0]?.value, bytesOf("value1").data);
  assertThrows(() => borrowed.view(), Error, "the store has changed");
});

Deno.test("packed table: a snapshot finds a flipped bit in a record's key, fields or value", () => {
  using _layout = packFrom(0);
  const local = filled();
  const value = Array.from(local.table.singlePass())[0]![1].view();
  const slab = Buffer.from(value.buffer);
  const start = slab.indexOf("key1");
  assert(start > 0);
  for (let at = start; at < value.byteOffset + value.length; at++) {
    slab[at]! ^= 0x40;
    assertThrows(() => snapshotOf(local), CorruptStateError, "an entry of Deno KV");
    slab[at]! ^= 0x40;
  }
  assertEquals(restored(snapshotOf(local)).all(), local.all());
});

Deno.test("packed table: a flipped bit is not computed into a new value, but may be overwritten", () => {
  for (const smallKeys of [0, 100]) {
    using _layout = packFrom(smallKeys);
    const local = filled();
    local.do([mutation("set", "key1", u64(1n))]);
    Array.from(local.table.singlePass())[0]![1].view()[0]! ^= 0x40;
    for (const type of ["sum", "min", "max"] as const) {
      assertThrows(() => local.do([mutation(type, "key1", u64(2n))]), CorruptStateError, "an entry of Deno KV");
    }
    const version = local.do([mutation("set", "key1", u64(5n)), mutation("sum", "key1", u64(2n))]);
    assertEquals(restored(snapshotOf(local)).all()[0], `key1@${version}=u64 7`);
  }
});

Deno.test("packed table: a restore keeps no bytes of its snapshot", () => {
  using _layout = packFrom(3);
  const local = filled();
  local.do([mutation("set", "large", bytesOf("x".repeat(8_193)))]);
  const snapshot = snapshotOf(local);
  const copy = restored(snapshot);
  snapshot.fill(0);
  assertEquals(copy.all(), local.all());
});

Deno.test("packed table: a salvage restores wrong values, and keys that are repeated or out of order", () => {
  const faults = [
    ["value5", "wrong5"],
    ["key5", "key0"],
    ["key5", "key4"],
    ["key6", "key5"],
    ["key4", "key9"],
  ] as const;
  for (const [right, wrong] of faults) {
    using _layout = packFrom(0);
    const local = filled();
    const snapshot = snapshotOf(local);
    snapshot.write(wrong, snapshot.indexOf(right));
    assertThrows(() => restored(snapshot), WrongContentsError);
    let reports = 0;
    const salvaged = restored(snapshot, () => reports++);
    snapshot.fill(0);
    const lines = local.all().map((line) => line.replace(right, wrong));
    const expected = [...new Map(lines.map((line) => [line.split("@")[0], line])).values()].sort();
    assertEquals([reports, restored(snapshotOf(salvaged)).all()], [1, expected]);
  }
});
