/** The intrusive hash table, against a Map. */
import { assert, assertEquals, assertStrictEquals } from "@std/assert";
import { KeyIndex } from "../../../../../../raft/rsm/service/client/order/key_index.ts";

interface Item {
  readonly key: string;
  hash: number;
  nextInBucket: Item | null;
}

Deno.test("key index: it finds the newest item of each key while it grows and empties", () => {
  const index = new KeyIndex<Item>();
  const stacks = new Map<string, Item[]>();
  const keyAt = (step: number): string => "é".repeat(step % 3) + step * 7919 % 1_500;
  for (let round = 0; round < 2; round++) {
    for (let serial = 0; serial < 4_000; serial++) {
      const item: Item = { key: keyAt(serial), hash: 0, nextInBucket: null };
      const stack = stacks.get(item.key) ?? [];
      assertStrictEquals(index.add(item), stack.at(-1) ?? null);
      stacks.set(item.key, [...stack, item]);
    }
    assertEquals(index.items().map(({ key }) => key).sort(), [...stacks.keys()].sort());
    for (const [key, stack] of stacks) {
      assertEquals(index.size, stacks.size);
      for (let item = stack.pop(); item !== undefined; item = stack.pop()) {
        assertStrictEquals(index.get(key), item);
        index.remove(item, stack.at(-1) ?? null);
      }
      assertStrictEquals(index.get(key), null);
      stacks.delete(key);
    }
    assertEquals([index.size, index.items()], [0, []]);
  }
});

Deno.test("key index: keys that differ only at their start, middle or end do not share a bucket", () => {
  const padding = "x".repeat(100);
  for (const [before, after] of [["", padding], [padding, padding], [padding, ""]]) {
    const index = new KeyIndex<Item>();
    for (let serial = 0; serial < 10_000; serial++) {
      index.add({ key: `${before}${serial}${after}`, hash: 0, nextInBucket: null });
    }
    const followed = index.items().filter(({ nextInBucket }) => nextInBucket !== null).length;
    assert(followed < 3_000, `${followed} items are followed by another`);
  }
});
