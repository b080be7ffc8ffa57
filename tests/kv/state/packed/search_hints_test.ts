import { assertEquals } from "@std/assert";
import { packedMap } from "../../../../kv/state/packed/packed_map.ts";
import { seek, soughtHash } from "../../../../kv/state/packed/record.ts";
import { hintOf, remember } from "../../../../kv/state/packed/search_hints.ts";

function hashOf(key: string): number {
  seek(key);
  return soughtHash();
}

function mapOf(keys: string[]) {
  const map = packedMap<number>({
    sizeOf: () => 1,
    write: (item, bytes, start) => void (bytes[start] = item),
    read: ({ bytes }, start) => bytes[start],
  });
  keys.forEach((key, at) => map.set(key, at));
  return map;
}

const keys = Array.from({ length: 128 }, (_, at) => `hinted/${String(2 * at).padStart(3, "0")}`);

Deno.test("search hints: a search begins where its key was last found", () => {
  const map = mapOf(keys);
  map.get(keys[5]);
  map.get("hinted/013");
  assertEquals([keys[5], "hinted/013", "never sought"].map((key) => hintOf(hashOf(key), {})), [5, -1, -1]);
});

Deno.test("search hints: similar keys keep their own hints, also after a long common prefix", () => {
  for (const prefix of ["", "tenants/".repeat(10)]) {
    const similar = keys.map((key) => prefix + key);
    const map = mapOf(similar);
    for (const key of similar) map.get(key);
    assertEquals(similar.map((key) => hintOf(hashOf(key), {})), [...similar.keys()]);
  }
});

Deno.test("search hints: no hint changes the result of a search", () => {
  const map = mapOf(keys);
  const sought = ["", "hinted/", "hinted/001", "hinted/0100", "hinted/253", "z", keys[0], keys[64], keys[127]];
  for (let position = 0; position < 256; position++) {
    for (const key of sought) {
      remember(hashOf(key), position);
      assertEquals(map.get(key) ?? -1, keys.indexOf(key));
      remember(hashOf(key), position);
      assertEquals(map.range(key).next().value?.[0], keys.find((other) => other >= key));
    }
  }
});
