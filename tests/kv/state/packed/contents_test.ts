/** A packed map has the contents of an ordinary one. */
import { assertEquals } from "@std/assert";
import { type ItemCodec, packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { maxRecordBytes } from "../../../../kv/state/packed/record.ts";
import { Slab } from "../../../../kv/state/packed/slab.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { setThresholds } from "../../../support/thresholds.ts";

/** An item is its own size in bytes, and fills them. A negative item stays loose. */
const codec: ItemCodec<number> = {
  sizeOf: (item) => item < 0 ? null : item,
  write: (item, bytes, start) => void bytes.fill(item, start, start + item),
  read: ({ bytes }, start, end) => bytes.subarray(start, end).every((byte) => byte === end - start) ? end - start : NaN,
};

/** Narrow and wide keys, of which many are prefixes of others. */
const units = ["", "\0", "\xff", "\u0100", "\ud800"];
const keys = units.flatMap((first) => units.flatMap((second) => units.map((third) => first + second + third)));

for (const leafSize of [4, 16]) {
  Deno.test(`packedMap: random writes and overlapping passes match a Map, with leaves of ${leafSize}`, () => {
    using _leaves = setThresholds({ "kvPackedMap.leafSize": leafSize });
    const random = new SeededRandom(leafSize);
    const map = packedMap(codec);
    const model = new Map<string, number>();
    const sorted = () => [...model].sort(([left], [right]) => left < right ? -1 : 1);
    const passChecks: (() => void)[] = [];
    for (let round = 0; round < 60; round++) {
      const deletedShare = round % 20 < 10 ? 0.1 : 0.9;
      for (let write = 0; write < 30; write++) {
        const key = random.pick(keys);
        if (random.chance(0.5)) assertEquals(map.get(key), model.get(key));
        if (random.chance(deletedShare)) {
          assertEquals(map.delete(key), model.get(key));
          model.delete(key);
        } else {
          const item = random.pick([-2, -1, 0, 1, 2, 100, 255]);
          assertEquals(map.set(key, item), model.get(key));
          model.set(key, item);
        }
      }
      const run = sorted().map(([key]) => key).slice(random.integer(30)).slice(0, round % 5 === 0 ? 40 : 3);
      const deleted = [...run.filter(() => random.chance(0.9)), ...run.slice(-2), random.pick(keys)];
      const items = map.deleteAll(deleted);
      for (const [at, key] of deleted.entries()) {
        assertEquals(items[at], model.get(key));
        model.delete(key);
      }
      assertEquals([map.size, [...map.range()]], [model.size, sorted()]);
      const [from = "", until = ""] = [random.pick(keys), random.pick(keys)].sort();
      const expected = sorted().filter(([key]) => from <= key && key < until);
      assertEquals([...map.rangeBack(from, until)], expected.toReversed());
      const pass = map.singlePass(from, until);
      passChecks.push(() => assertEquals([pass.size, [...pass]], [expected.length, expected]));
      if (passChecks.length === 3) passChecks.splice(random.integer(3), 1)[0]?.();
    }
  });
}

Deno.test("packedMap: an entry that exceeds a record by one byte stays loose", () => {
  using _leaves = setThresholds({ "kvPackedMap.leafSize": 4 });
  const map = packedMap<string>({ sizeOf: () => 0, write() {}, read: () => "packed" });
  const longest = "k".repeat(maxRecordBytes - 4);
  for (const key of ["a", "b", longest, `${longest}k`]) map.set(key, "loose");
  assertEquals([...map.range("k")], [[longest, "packed"], [`${longest}k`, "loose"]]);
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
