/** Tests the invariants on memory. `contents_test.ts` tests the contents. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { recordHeadBytes, slotBytes } from "../../../../kv/state/packed/record.ts";
import { Slab } from "../../../../kv/state/packed/slab.ts";

const keyCount = 1_024;
const itemBytes = 1_000;

function keyOf(number: number): string {
  return String(number).padStart(5, "0");
}

/** A map of bytes, each of which takes `itemBytes`. It collects the slabs that it reads and writes. */
class Observed {
  readonly slabs = new Set<Uint8Array>();
  readonly map = packedMap<number>({
    sizeOf: () => itemBytes,
    write: (item, bytes, start) => {
      this.slabs.add(bytes);
      bytes[start] = item;
    },
    read: ({ bytes }, start) => {
      this.slabs.add(bytes);
      this.#recordReads++;
      return bytes[start] ?? NaN;
    },
  });
  #recordReads = 0;

  constructor(count = keyCount) {
    for (let at = 0; at < count; at++) this.map.set(keyOf(at), 0);
  }

  setEvery(step: number, item: number, suffix = ""): void {
    for (let at = 0; at < keyCount; at += step) this.map.set(keyOf(at) + suffix, item);
  }

  /** The number of slabs that have a whole leaf, unlike an overflow slab, and were not freed. */
  get wholeSlabs(): number {
    return [...this.slabs].filter(({ length }) => length >= 128 * (itemBytes + recordHeadBytes + slotBytes)).length;
  }

  /** Asserts that no entry is loose, and that the slabs that were not freed waste at most this share. */
  assertCompact(wasteShare = 0.2): void {
    this.#recordReads = 0;
    assertEquals([...this.map.range()].length, this.#recordReads);
    const bytes = this.slabs.values().reduce((sum, { length }) => sum + length, 0);
    assert(bytes <= (1 + wasteShare) * itemBytes * this.map.size, `${bytes} bytes for ${this.map.size} keys`);
  }
}

Deno.test("packedMap: a small map has no slab", () => {
  assertEquals([127, 128].map((count) => new Observed(count).slabs.size), [0, 1]);
});

Deno.test("packedMap: overwrites need no new slab, also after passes over all keys or a few", () => {
  const observed = new Observed();
  const { map, slabs } = observed;
  const before = slabs.size;
  assertEquals([...map.singlePass(), ...map.singlePass(keyOf(5), keyOf(7))].length, keyCount + 2);
  observed.setEvery(1, 1);
  assertEquals(slabs.size, before);
  observed.assertCompact();
});

Deno.test("packedMap: deletions free their memory at once", () => {
  const observed = new Observed();
  for (let at = 1; at <= keyCount; at++) {
    observed.map.delete(keyOf(at * 37 % keyCount));
    if (at % 64 === 0) observed.assertCompact();
  }
});

Deno.test("packedMap: deleting many keys together repacks each leaf once, and merges sparse leaves", () => {
  const observed = new Observed();
  const { map } = observed;
  const keys = Array.from({ length: keyCount }, (_, at) => keyOf(at));
  const { retire } = Slab.prototype;
  let repacks = 0;
  using _retire = stub(Slab.prototype, "retire", function (this: Slab) {
    repacks++;
    retire.call(this);
  });
  map.deleteAll(keys.filter((_, at) => at % 2 === 1));
  assertEquals(repacks, keyCount / 128);
  observed.assertCompact();
  map.deleteAll(keys.filter((_, at) => at % 2 === 0 && at % 128 !== 0));
  assertEquals([map.size, map.nodeCount()], [keyCount / 128, 1]);
  observed.assertCompact();
});

Deno.test("packedMap: writes to half of each leaf copy no slab during a pass, and leave nothing on the heap", () => {
  const observed = new Observed();
  const { map } = observed;
  const before = observed.wholeSlabs;
  const slow = map.singlePass();
  observed.setEvery(2, 1);
  assertEquals([...map.singlePass()].length, keyCount);
  observed.setEvery(50, 1, "new");
  assertEquals(observed.wholeSlabs, before);
  observed.assertCompact(0.65);
  assertEquals(Array.from(slow, ([, item]) => item), new Array(keyCount).fill(0));
  observed.assertCompact();
});

Deno.test("packedMap: passes keep their entries while the map is rewritten, and then free them", () => {
  const observed = new Observed();
  const passes = [1, 2, 3].map((item) => {
    const pass = observed.map.singlePass();
    observed.setEvery(1, item);
    return pass;
  });
  for (const [at, pass] of passes.entries()) {
    assertEquals(Array.from(pass, ([, item]) => item), new Array(keyCount).fill(at));
  }
  observed.assertCompact();
});

Deno.test("packedMap: during a pass, a leaf is copied once over three quarters of it are overwritten", () => {
  const observed = new Observed(128);
  const { map } = observed;
  const pass = map.singlePass();
  let writes = 0;
  while (observed.wholeSlabs === 1 && writes < 128) map.set(keyOf(writes++), 1);
  // The first 8 writes fit into the free space.
  assertEquals(writes, 8 + 99 + 1);
  assertEquals([...pass].length, 128);
});

Deno.test("packedMap: during a pass, a busy key needs one more record", () => {
  const { map, slabs } = new Observed(128);
  const pass = map.singlePass();
  for (let write = 0; write < 200; write++) map.set(keyOf(7), write);
  assertEquals([slabs.size, map.get(keyOf(7)), [...pass][7][1]], [2, 199, 0]);
});

Deno.test("packedMap: during a pass, a leaf splits only once it has grown by three quarters", () => {
  const { map } = new Observed(128);
  const pass = map.singlePass();
  while (map.nodeCount() === 1) map.set(keyOf(map.size), 1);
  assertEquals([map.size, [...pass].length], [128 + 96 + 1, 128]);
});
