import { assertEquals } from "@std/assert";
import { PrefixTree } from "../../../kv/machine/prefix_tree.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";

Deno.test("PrefixTree: finds exactly the keys that are prefixes of a string, under random additions and deletions", () => {
  const random = new SeededRandom("prefix tree");
  const text = (): string => Array.from({ length: random.integer(6) }, () => random.pick(["a", "a", "€"])).join("");
  const [tree, keys] = [new PrefixTree<string>(), new Set<string>()];
  for (let round = 0; round < 5_000; round++) {
    const key = text();
    if (random.chance(round % 1_000 < 500 ? 0.6 : 0.05)) {
      assertEquals(tree.getOrAdd(key, () => keys.has(key) ? "created twice" : key), key);
      keys.add(key);
    } else {
      tree.delete(key);
      keys.delete(key);
    }
    const probe = text();
    assertEquals(tree.along(probe) ?? [], [...keys].filter((one) => probe.startsWith(one)).sort(), `round ${round}`);
  }
});
