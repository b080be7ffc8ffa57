import { assertEquals } from "@std/assert";
import { truncate } from "../../../../raft/common/encoding/truncate.ts";

Deno.test("truncate: never splits a surrogate pair", () => {
  assertEquals([0, 1, 2, 3, 4, 5].map((length) => truncate("a📁b", length)), ["", "a", "a", "a📁", "a📁b", "a📁b"]);
});

Deno.test("truncate: replaces lone surrogates, so that the result can be encoded", () => {
  assertEquals(truncate("a\ud83db\udcc1", 10), "a\ufffdb\ufffd");
});
