/** Tests what the entries of a packed map take, and how often they are copied. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { type PackedMap, packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { Slab } from "../../../../kv/state/packed/slab.ts";
import { stemLengthOf } from "../../../../kv/stems.ts";
import { utf8Bytes } from "../../../../raft/common/encoding/fields.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

/** An item is its own size. `slabBytes` sums up the slabs that hold a record. */
function measuredMap(): { map: PackedMap<number>; slabBytes(): number } {
  const slabs = new Set<Slab>();
  const map = packedMap<number>({
    sizeOf: (item) => item,
    write() {},
    read(slab, start, end) {
      slabs.add(slab);
      return end - start;
    },
  });
  const slabBytes = () => {
    slabs.clear();
    assertEquals([...map.range()].length, map.size);
    return slabs.values().reduce((sum, { bytes }) => sum + bytes.length, 0);
  };
  return { map, slabBytes };
}

/** Counts the slabs that are replaced. */
function countRetired(): { count: number } & Disposable {
  const { retire } = Slab.prototype;
  const stubbed = stub(Slab.prototype, "retire", function (this: Slab) {
    counter.count++;
    retire.call(this);
  });
  const counter = { count: 0, [Symbol.dispose]: () => stubbed[Symbol.dispose]() };
  return counter;
}

const numbered = (count: number, keyOf: (at: number) => string) => Array.from({ length: count }, (_, at) => keyOf(at));
const padded = (number: number) => String(number).padStart(6, "0");

/** About what the objects of a leaf take, besides its separator. */
const leafBytes = 640;

const indexShapes = {
  "one index with a long name": (at: number) => `${"n".repeat(512)}@i/k3x9a0qz/${at.toString(36)}`,
  "many small indexes": (at: number) => `tenants/${at % 40}/${"длинное имя".repeat(9)}@i/${at % 200}/sд${at % 7}#${at}`,
};

for (const [name, keyOf] of Object.entries(indexShapes)) {
  Deno.test(`packedMap: entries stay within 9/8 of their charge, also after deletions: ${name}`, () => {
    const random = new SeededRandom(1);
    const { map, slabBytes } = measuredMap();
    const keys = numbered(4_000, keyOf).map((key) => ({ key, rank: random.next() }))
      .sort((left, right) => left.rank - right.rank).map(({ key }) => key);
    const check = (held: string[]) => {
      const stems = new Set(held.map((key) => key.slice(0, stemLengthOf(key))));
      const charge = held.reduce((sum, key) => sum + utf8Bytes(key.slice(stemLengthOf(key))) + 32, 0) +
        stems.values().reduce((sum, stem) => sum + utf8Bytes(stem) + 64, 0);
      const bytes = slabBytes() + map.nodeCount() * (leafBytes + 2 * keys[0].length);
      assert(bytes <= 9 / 8 * charge, `${bytes} bytes for a charge of ${charge}`);
    };
    for (const key of keys) map.set(key, 4);
    while (keys.length > 500) {
      check(keys);
      for (const key of keys.splice(-500)) map.delete(key);
    }
  });
}

Deno.test("packedMap: plain keys share a long prefix", () => {
  const { map, slabBytes } = measuredMap();
  for (const key of numbered(2_000, (at) => "folder/".repeat(30) + padded(at * 37 % 2_000))) map.set(key, 4);
  assert(slabBytes() < 30 * map.size, `${slabBytes()} bytes`);
});

Deno.test("packedMap: records that grow in turn are rarely copied", () => {
  const { map } = measuredMap();
  const keys = numbered(128, padded);
  for (const key of keys) map.set(key, 4);
  using retired = countRetired();
  for (let size = 2_000; size < 8_000; size += 10) {
    for (const key of keys.slice(0, 2)) map.set(key, size);
  }
  assert(retired.count < 60, `${retired.count} new slabs for 1,200 writes`);
});

Deno.test("packedMap: a leaf splits when its items grow", () => {
  const { map } = measuredMap();
  const keys = numbered(512, padded);
  map.setAll(keys, keys.map(() => 4));
  assertEquals(map.nodeCount(), 1);
  for (const key of keys) map.set(key, 2_000);
  assert(map.nodeCount() > 4, `${map.nodeCount()} nodes`);
});

Deno.test("packedMap: a run repacks each leaf once, and fills new leaves", () => {
  const { map } = measuredMap();
  const setAll = (keys: string[]) => map.setAll(keys, keys.map(() => 4));
  setAll(numbered(1_024, padded));
  using retired = countRetired();
  setAll(numbered(1_024, (at) => `${padded(at)}+`));
  assertEquals([retired.count, map.nodeCount()], [2, 1 + 4]);
  setAll(numbered(5_120, (at) => `${padded(7)}/${padded(at)}`));
  assertEquals([retired.count, map.nodeCount()], [3, 1 + 14]);
  setAll(numbered(1_024, (at) => `last/${padded(at)}`));
  assertEquals([retired.count, map.nodeCount()], [3, 1 + 16]);
});
