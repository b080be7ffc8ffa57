import { assertEquals } from "@std/assert";
import { folderOfEntry } from "../../../../kv/state/collections/internal_keys.ts";

Deno.test("a key in an index's folder is an entry only if its value can be an id", () => {
  const key = "users@i/a1/sred#";
  const values = ["7", "a/b", new Uint8Array([55])];
  assertEquals(values.map((value) => folderOfEntry(key, value)), ["users@i/a1/", null, null]);
  assertEquals([folderOfEntry(`${key}7`, "7"), folderOfEntry(`${key}7`, "8")], ["users@i/a1/", null]);
  assertEquals(folderOfEntry("users/sred#", "7"), null);
});
