import { assertEquals, assertThrows } from "@std/assert";
import { decodeCbor, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { writeUtf8 } from "../../../../raft/common/encoding/utf8.ts";

const text = "Заказ доставлен вовремя 🎉 ".repeat(20);
const utf8 = new TextEncoder().encode(text);

// With `encodeInto`, this test fails on Node 25.4.0 and 26.15.1. With `utf8Write`, it passes there, and on Node 22.10.0
// and 24.24.0, Bun 1.4.0 and 1.5.0, and Deno 2.7.5. Node's fault needs more than 32 code units, and a tight target.
Deno.test("writeUtf8: writes all of a string into a target that it fills exactly", () => {
  for (const unit of ["a", "é", "aé", "Заказ ", "Ѐ", "日", "🎉", "a🎉Ѐ", "\0"]) {
    for (const count of [0, 1, 16, 17, 32, 33, 34, 100, 1_000]) {
      const repeated = unit.repeat(count);
      const expected = new TextEncoder().encode(repeated);
      const target = new Uint8Array(expected.length + 2).fill(1).subarray(1, -1);
      assertEquals(writeUtf8(repeated, target), expected.length, `${count} times ${unit}`);
      assertEquals(target.join(), expected.join());
    }
  }
  assertEquals(decodeCbor(encodeCbor(text)), text);
});

Deno.test("writeUtf8: throws if the string does not fit", () => {
  assertThrows(() => writeUtf8(text, new Uint8Array(utf8.length - 1)), RangeError, `Cannot write ${utf8.length} bytes`);
});
