/** Listing the keys and folders under a prefix, page by page. */
import { assertEquals } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { entryOverheadBytes, PageSpace } from "../../../kv/state/page_space.ts";
import { type ListSelection, readList } from "../../../kv/operations/pages.ts";

Deno.test("list: each folder appears once, pages end at their limits, and no cursor leaves the prefix", () => {
  const machine = new KvMachine();
  for (const [at, key] of ["a", "b/1", "b/2/x", "b/2/y", "b/3", "c"].entries()) {
    machine.apply({ kind: "put", key, value: "=v" }, { sequence: at + 1, clusterTimeMs: 1 });
  }
  const page = (selection: Partial<ListSelection>, maxBytes = 1_000) => {
    const defaults = { prefix: "b/", separator: "/", cursor: null, limit: 9, keysOnly: false };
    const { entries, cursor } = readList(machine.state.store, { ...defaults, ...selection }, maxBytes);
    return [entries.map(({ key, value }) => key + value).join(" "), cursor];
  };
  for (const cursor of [null, ""]) assertEquals(page({ cursor }), ["b/1=v b/2/ b/3=v", null]);
  assertEquals(page({ prefix: "", keysOnly: true }), ["a b/ c", null]);
  assertEquals(page({ cursor: "b/1", limit: 1 }), ["b/2/", "b/2/"]);
  assertEquals(page({ cursor: "b/2/" }), ["b/3=v", null]);
  const twoEntries = "b/1=vb/2/".length + 2 * entryOverheadBytes;
  assertEquals(page({}, twoEntries), ["b/1=v b/2/", "b/2/"]);
  for (const maxBytes of [1, twoEntries - 1]) assertEquals(page({}, maxBytes), ["b/1=v", "b/1"]);
});

Deno.test("page space: it is exceeded exactly when the UTF-8 of the keys no longer fits", () => {
  const keys = ["plain", "ключ", "键", "😀", "plain again"];
  for (let maxBytes = 0; maxBytes < 200; maxBytes++) {
    const space = new PageSpace(maxBytes);
    let bytes = 0;
    for (const key of keys) {
      space.add(key, 7);
      bytes += new TextEncoder().encode(key).length + 7 + entryOverheadBytes;
      assertEquals(space.isExceeded, bytes > maxBytes);
    }
  }
});
