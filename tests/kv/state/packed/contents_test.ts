/** A packed map has the contents of an ordinary one. */
import { assertEquals } from "@std/assert";
import { codeSize, writeCode } from "../../../../kv/state/packed/key_code.ts";
import { leafProblem } from "../../../../kv/state/packed/leaf_check.ts";
import { type ItemCodec, packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { maxRecordBytes, recordHeadBytes } from "../../../../kv/state/packed/record.ts";
import { Slab } from "../../../../kv/state/packed/slab.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { setThresholds } from "../../../support/thresholds.ts";

/** An item is its own size in bytes, and fills them with a sum of it and its key. A negative item stays loose. */
const codec: ItemCodec<number> = {
  sizeOf: (item) => item < 0 ? null : item,
  write: (item, bytes, start, key) => void bytes.fill(item + key.length, start, start + item),
  read: ({ bytes }, start, end, key) =>
    bytes.subarray(start, end).every((byte) => byte === (end - start + key.length) % 256) ? end - start : NaN,
};

/** The first and last code unit of each form in the code of keys. */
const units = ["", "\0", "\x7f", "\x80", "\u07ff", "\u0800", "\ud7ff", "\ud800", "\udfff", "\ue000", "\uffff"];
/** Stems, and keys that almost have one. */
const starts = ["", "a@i/0/", "a@i/0", "a@i/01/", "я@i/0/", `${"long/".repeat(12)}@i/z/`, "long/".repeat(12)];
/** Many are prefixes of others. */
const keys = starts.flatMap((start) => units.flatMap((first) => units.map((second) => start + first + second)));
const items = [-2, -1, 0, 1, 2, 100, 101, 104, 120, 255];

for (const leafSize of [4, 16, 64, 512]) {
  Deno.test(`packedMap: random writes and overlapping passes match a Map, with leaves of ${leafSize}`, () => {
    using _leaves = setThresholds({ "kvPackedMap.leafSize": leafSize });
    const random = new SeededRandom(leafSize);
    const map = packedMap(codec);
    const model = new Map<string, number>();
    const sorted = () => [...model].sort(([left], [right]) => left < right ? -1 : 1);
    const ascending = [...new Set(keys)].sort();
    const checkLeaves = () => map.leaves().forEach(({ parts }) => assertEquals(leafProblem(parts), null));
    const passChecks: (() => void)[] = [];
    for (let round = 0; round < 60; round++) {
      const isShrinking = round % 20 >= 10;
      const nearby = ascending.slice(random.integer(ascending.length)).slice(0, random.pick([3, 30, 1000]));
      for (let write = 0; write < 40; write++) {
        const key = random.pick(nearby);
        if (random.chance(0.5)) assertEquals(map.get(key), model.get(key));
        if (random.chance(isShrinking ? 0.9 : 0.1)) {
          assertEquals(map.delete(key), model.get(key));
          model.delete(key);
        } else {
          const item = random.pick(items);
          assertEquals(map.set(key, item), model.get(key));
          model.set(key, item);
        }
        checkLeaves();
      }
      const share = isShrinking ? 0.02 : random.pick([0.05, 0.5, 1]);
      const added = ascending.slice(random.integer(ascending.length)).slice(0, 300).filter(() => random.chance(share));
      const addedItems = added.map(() => random.pick(items));
      assertEquals(map.setAll(added, addedItems), added.map((key) => model.get(key)));
      checkLeaves();
      added.forEach((key, at) => model.set(key, addedItems[at]));
      const run = [...model.keys()].sort().slice(random.integer(model.size + 1)).slice(0, isShrinking ? 200 : 3);
      const deleted = [...run.filter(() => random.chance(0.9)), ...run.slice(-2), random.pick(keys)];
      const removed = map.deleteAll(deleted);
      checkLeaves();
      for (const [at, key] of deleted.entries()) {
        assertEquals(removed[at], model.get(key));
        model.delete(key);
      }
      const all = sorted();
      assertEquals([map.size, [...map.range()].join()], [model.size, all.join()]);
      const [from = "", until = ""] = [random.pick(keys), random.pick(keys)].sort();
      const expected = all.filter(([key]) => from <= key && key < until);
      assertEquals([...map.rangeBack(from, until)].join(), expected.toReversed().join());
      const pass = map.singlePass(from, until);
      passChecks.push(() => assertEquals([pass.size, [...pass].join()], [expected.length, expected.join()]));
      while (passChecks.length > round % 4) passChecks.splice(random.integer(passChecks.length), 1)[0]?.();
      checkLeaves();
    }
  });
}

Deno.test("packedMap: an entry that exceeds a record by one byte stays loose, and a longer bound still works", () => {
  using _leaves = setThresholds({ "kvPackedMap.leafSize": 4 });
  const map = packedMap<string>({ sizeOf: () => 0, write() {}, read: () => "packed" });
  const longest = `я${"k".repeat(maxRecordBytes - recordHeadBytes - 2)}`;
  for (const key of ["a", "b", longest, `${longest}k`]) map.set(key, "loose");
  const found = Array.from(map.range("k"), ([key, item]) => [key.length - longest.length, item]);
  assertEquals(found, [[0, "packed"], [1, "loose"]]);
  assertEquals(map.count("", longest + "\uffff".repeat(2 * maxRecordBytes)), 4);
});

Deno.test("the code of a key takes its UTF-8 size", () => {
  for (const key of ["", "ascii\x7f", "\x80é\u07ff", "\u0800中\ud7ff\ue000\uffff", "😀\u{10ffff}"]) {
    const { length } = new TextEncoder().encode(key);
    assertEquals(
      [codeSize(key, 0, key.length), writeCode(key, 0, key.length, new Uint8Array(20), 0)],
      [length, length],
    );
  }
});

Deno.test("Slab: it fills to the last byte, and is freed once it is replaced and no pass reads it", () => {
  const slab = new Slab(10, { repackIfDue() {} });
  assertEquals([4, 7, 6, 1].map((size) => slab.allocate(size)), [0, -1, 4, -1]);
  slab.pin();
  slab.pin();
  slab.retire();
  slab.unpin();
  assertEquals([slab.bytes.length, slab.generation], [10, 0]);
  slab.unpin();
  assertEquals([slab.bytes.length, slab.generation], [0, 1]);
});
