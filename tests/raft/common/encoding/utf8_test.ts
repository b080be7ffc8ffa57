import { assertEquals, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { decodeCbor, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { writeUtf8 } from "../../../../raft/common/encoding/utf8.ts";

const text = "Заказ доставлен вовремя 🎉 ".repeat(20);
const utf8 = new TextEncoder().encode(text);

Deno.test("writeUtf8: writes all of a string although the runtime stops early", () => {
  const encodeInto = TextEncoder.prototype.encodeInto.bind(new TextEncoder());
  using _early = stub(TextEncoder.prototype, "encodeInto", (text, target) => encodeInto(text, target.subarray(0, 99)));
  const target = new Uint8Array(utf8.length);
  assertEquals(writeUtf8(text, target), utf8.length);
  assertEquals(target, utf8);
  assertEquals(decodeCbor(encodeCbor(text)), text);
});

Deno.test("writeUtf8: throws if the string does not fit", () => {
  assertThrows(() => writeUtf8(text, new Uint8Array(utf8.length - 1)), RangeError, `Cannot write ${utf8.length} bytes`);
});
