/** Tests the invariants on memory. `contents_test.ts` tests the contents. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { packedMap } from "../../../../kv/state/packed/packed_map.ts";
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

  /** Asserts that no entry is loose, and that the slabs that were not freed waste little. */
  assertCompact(): void {
    this.#recordReads = 0;
    assertEquals([...this.map.range()].length, this.#recordReads);
    const bytes = this.slabs.values().reduce((sum, { length }) => sum + length, 0);
    assert(bytes <= 1.2 * itemBytes * this.map.size, `${bytes} bytes for ${this.map.size} keys`);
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

Deno.test("packedMap: writes to half of each leaf copy no slab during a pass, and are packed as it ends", () => {
  const observed = new Observed();
  const { map, slabs } = observed;
  const before = slabs.size;
  const slow = map.singlePass();
  observed.setEvery(2, 1);
  assertEquals([...map.singlePass()].length, keyCount);
  observed.setEvery(50, 1, "new");
  assertEquals(slabs.size, before);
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
  const { map, slabs } = new Observed(128);
  const pass = map.singlePass();
  let writes = 0;
  while (slabs.size === 1 && writes < 128) map.set(keyOf(writes++), 1);
  // The first 8 writes fit into the free space.
  assertEquals(writes, 8 + 96 + 1);
  assertEquals([...pass].length, 128);
});

Deno.test("packedMap: during a pass, a leaf splits only once it has grown by three quarters", () => {
  const { map } = new Observed(128);
  const pass = map.singlePass();
  while (map.nodeCount() === 1) map.set(keyOf(map.size), 1);
  assertEquals([map.size, [...pass].length], [128 + 96 + 1, 128]);
});
