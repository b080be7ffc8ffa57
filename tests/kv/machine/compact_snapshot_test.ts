/** The snapshot of a compact store, and of a store around its switch to cluster version 12. */
import { assert, assertEquals, assertLess, assertLessOrEqual, assertThrows } from "@std/assert";
import { LenientRestore } from "../../../kv/machine/lenient_restore.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { entriesIn } from "../../../kv/machine/snapshot_entries.ts";
import { CorruptStateError, WrongContentsError } from "../../../kv/state/corruption.ts";
import { owned } from "../../../kv/state/entry.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { CborError, type CborValue } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { endFrame, frameOf } from "../../../raft/common/encoding/snapshot_frames.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { flipBits } from "../../support/bit_flips.ts";
import { slow } from "../../support/slow.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { joined, restored, snapshotOf } from "../snapshots.ts";
import { Driver, put } from "../state/collections/driver.ts";
import { variedStore } from "./varied_store.ts";

const legacy = firstVersions.isCompact - 1;
const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const copied = (slices: Iterable<Uint8Array>): Uint8Array[] => Array.from(slices, (slice) => slice.slice());

function framesOf(items: readonly CborValue[]): Uint8Array {
  const writer = new CborWriter();
  return joined([...items.map((item) => frameOf(writer, () => writer.value(item))), endFrame]);
}

function entriesOf({ state }: KvMachine): { key: string; value: string | Uint8Array; version: number }[] {
  return Array.from(state.store.entries.range(), ([key, entry]) => {
    const { value, version } = owned(entry);
    return { key, value, version };
  });
}

function smallStore(version: number): Driver {
  const driver = new Driver(version);
  // The released bytes count the command `keepVersions`, which only an earlier version needs.
  driver.sequence = 1;
  driver.run(put("c@i/t/x/ид", "ид"), put("c@i/t/x/ия", "other"), put("key", "key"), put("key", "é"));
  driver.run({ kind: "put", key: "keys", value: Uint8Array.of(0xff) });
  return driver;
}

const smallRows: readonly (readonly CborValue[])[] = [
  [0, utf8("c@i/t/x/ид"), 1, 4],
  [10, utf8("я"), 1, "other"],
  [0, utf8("key"), 2, "é"],
  [3, utf8("s"), 1, Uint8Array.of(0xff)],
];

function smallSnapshot(rows = smallRows, version = 6): Uint8Array {
  const last = [3, 4, "62949367027273a2", 0, 6, 1, 0, 0, 2 ** 31, 0, true];
  return framesOf([["balsa-kv", version], [10, rows.flat()], last]);
}

Deno.test("compact snapshot: keeps its released bytes, whenever the store has switched", () => {
  const switched = smallStore(legacy);
  switched.switchTo(currentVersion);
  for (const { machine } of [smallStore(firstVersions.isCompact), smallStore(currentVersion), switched]) {
    assertEquals(snapshotOf(machine), smallSnapshot());
    assertEquals(entriesOf(restored(smallSnapshot())), entriesOf(machine));
  }
});

Deno.test("compact snapshot: only a group at version 12 takes it, with or without a mark", () => {
  for (const [version, isMarked] of [[6, false], [7, true]] as const) {
    const snapshot = smallSnapshot(smallRows, version);
    const machine = restored(snapshot);
    assertEquals([machine.restoredSince, machine.placement.isMarked], [firstVersions.isCompact, isMarked]);
    assertEquals(snapshotOf(machine), snapshot);
  }
  assertThrows(() => restored(smallSnapshot(smallRows, 8)), ShapeError, "format 8");
});

Deno.test("compact snapshot: a row that the writer would not write is rejected", () => {
  const invalid: readonly (readonly [at: number, row: readonly CborValue[], problem: string])[] = [
    [0, [1, utf8("c"), 1, ""], "does not share exactly 1"],
    [0, [0, utf8(""), 1, ""], "not greater"],
    [0, [0, utf8("c@i/t/x/ид"), 1, 0], "an id of 0 bytes"],
    [0, [0, utf8("c@i/t/x/ид"), 1, 13], "an id of 13 bytes"],
    [0, [0, utf8("c@i/t/x/ид"), 1, 3], "not valid UTF-8"],
    [2, [0, utf8("key"), 2, 3], "no index entry"],
    [2, [0, utf8("a"), 2, ""], "not greater"],
    [2, [0, Uint8Array.of(0xed, 0xa0, 0x80), 2, ""], "not valid UTF-8"],
    [2, [0, utf8("key"), 0, "é"], "a version"],
    [2, [0, utf8("key"), 2, null], "the value"],
    [2, [0, utf8("key"), 2, "e"], "should hold"],
    [3, [2, utf8("ys"), 1, Uint8Array.of(0xff)], "does not share exactly 2"],
    [3, [3, utf8(""), 1, ""], "not greater"],
    [3, [3, new Uint8Array(4_094), 1, ""], "4097 bytes"],
    [3, [3, utf8("s"), 1], "groups of 4"],
  ];
  for (const [at, row, problem] of invalid) {
    for (const checksOnly of [false, true]) {
      const snapshot = smallSnapshot(smallRows.with(at, row));
      assertThrows(() => restored(snapshot, undefined, { checksOnly }), ShapeError, problem);
    }
  }
  assertThrows(() => restored(smallSnapshot(smallRows, 4)), ShapeError);
  assertThrows(() => restored(framesOf([["balsa-kv", 6], [1, ["key", 1, ""]]])), ShapeError, "kind");
});

slow.test("compact snapshot: no flipped bit changes a key, a value or a version unnoticed", () => {
  const snapshot = smallSnapshot();
  const entries = entriesOf(restored(snapshot));
  for (let bit = 0; bit < 8 * snapshot.length; bit++) {
    let machine: KvMachine;
    try {
      machine = restored(snapshot.with(bit >> 3, snapshot[bit >> 3]! ^ 1 << (bit & 7)));
    } catch (error) {
      assert(error instanceof ShapeError || error instanceof CborError, String(error));
      continue;
    }
    assertEquals(entriesOf(machine), entries);
  }
});

const layouts: Record<string, Record<string, number>> = {
  "a small store": {},
  "a packed store": { "kvEntry.smallStoreKeys": 0, "kvPackedMap.leafSize": 4 },
  "one entry per frame": { "kvEntry.smallStoreKeys": 0, "kvSnapshot.frameEntries": 1 },
};

for (const [layout, thresholds] of Object.entries(layouts)) {
  slow.test(`compact snapshot: restores, checks and exports every kind of entry, with ${layout}`, async () => {
    using _thresholds = setThresholds(thresholds);
    const { machine } = variedStore(currentVersion);
    const snapshot = snapshotOf(machine);
    const copy = restored(snapshot);
    assertEquals([entriesOf(copy), copy.statistics()], [entriesOf(machine), machine.statistics()]);
    assertEquals(snapshotOf(copy), snapshot);
    assertEquals(restored(snapshot, undefined, { checksOnly: true }).state.store.size, 0);

    const exported = (bytes: Uint8Array) => Array.fromAsync(entriesIn(ReadableStream.from([bytes]), undefined, true));
    const old = snapshotOf(variedStore(legacy).machine);
    assertEquals(await exported(snapshot), await exported(old));
    const converted = restored(old);
    converted.usesVersion(currentVersion);
    assertEquals(snapshotOf(converted), snapshot);
  });
}

slow.test("compact snapshot: is no larger than the charge, also of index entries with long prefixes and ids", () => {
  const driver = new Driver();
  driver.apply({ kind: "keepVersions", above: 2 ** 40 });
  for (let at = 0; at < 1_000; at++) {
    const id = `${at}`.padEnd(200, "я");
    driver.run(put(`${"n".repeat(100)}@i/t/${id}`, id));
  }
  assertLessOrEqual(snapshotOf(driver.machine).length, driver.store.bytes);
  assertLess(driver.store.bytes, 1_000 * 450);
});

slow.test("compact snapshot: an export for a client is the same at every version", () => {
  const all = { kind: "range", prefix: "", from: "", to: null, cursor: null, limit: 1 } as const;
  const excerptAt = (version: number) =>
    joined(copied(variedStore(version).machine.excerpt({ ...all, reverse: false, keysOnly: false })!));
  assertEquals(excerptAt(currentVersion), excerptAt(legacy));
});

for (const [layout, thresholds] of Object.entries(layouts)) {
  slow.test(`a snapshot that was begun before the switch ends in the old format, with ${layout}`, () => {
    using _thresholds = setThresholds(thresholds);
    const driver = variedStore(legacy);
    const expected = snapshotOf(driver.machine);
    const unread = driver.machine.snapshot();
    const begun = Iterator.from(driver.machine.snapshot());
    const start = [begun.next().value!.slice(), begun.next().value!.slice()];
    driver.switchTo(currentVersion);
    driver.run(put("long/é", "new"), { kind: "append", key: "appended/9", value: "more" }, put("users/id a", {}));
    assertEquals(joined(copied(unread)), expected);
    assertEquals(joined([...start, ...copied(begun)]), expected);
  });
}

Deno.test("compact snapshot: is not written with a value that has changed in memory", () => {
  for (const key of ["key", "keys", "c@i/t/x/ия"]) {
    const { machine, store } = smallStore(currentVersion);
    flipBits(store, key);
    assertThrows(() => snapshotOf(machine), CorruptStateError, key);
  }
});

for (const version of [legacy, currentVersion]) {
  Deno.test(`a lenient restore finds a wrong value of version ${version}, and remembers it after the switch`, () => {
    const snapshot = snapshotOf(smallStore(version).machine);
    const offset = new TextDecoder("latin1").decode(snapshot).indexOf("other");
    for (const [byte, value] of [[0x4f, "Other!"], [0xff, "?ther!"]] as const) {
      const wrong = snapshot.with(offset, byte);
      assertThrows(() => restored(wrong), WrongContentsError);
      const lenient = new LenientRestore();
      const machine = restored(wrong, undefined, { lenient: () => lenient });
      machine.usesVersion(currentVersion);
      machine.apply({ kind: "append", key: "c@i/t/x/ия", value: "!" }, { sequence: 7, clusterTimeMs: 2 });
      assertEquals([lenient.doubts()?.keys, lenient.doubts()?.mayBeMore], [["c@i/t/x/ия"], false]);
      lenient.acceptValues();
      assertEquals(restored(snapshotOf(machine)).state.store.read("c@i/t/x/ия").value, value);
    }
  });
}
