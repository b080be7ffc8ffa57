/** Tests writing and reading CBOR item by item. */
import { assert, assertEquals, assertNotStrictEquals, assertStrictEquals, assertThrows } from "@std/assert";
import { CborError, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { CborReader } from "../../../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";

Deno.test("cbor stream: items are read in the order in which they were written", () => {
  const writer = new CborWriter(1);
  writer.array(9);
  writer.integer(-7);
  writer.integer(2 ** 40);
  writer.bytes(Uint8Array.of(1, 2));
  writer.text("balsa");
  writer.boolean(true);
  writer.null();
  writer.float(0.5);
  writer.value({ a: [1] });
  writer.raw(encodeCbor("raw"));
  const reader = new CborReader(writer.finish());
  reader.expectArray(9);
  assertEquals(reader.integer(), -7);
  assertEquals(reader.unsigned(), 2 ** 40);
  assertEquals(reader.bytes(), Uint8Array.of(1, 2));
  assertEquals(reader.text(), "balsa");
  assertEquals(reader.boolean(), true);
  assertEquals(reader.nullable(() => reader.text()), null);
  assertEquals(reader.float(), 0.5);
  reader.skip();
  assertEquals(reader.nullable(() => reader.text()), "raw");
  assertEquals(reader.offset, writer.length);
  reader.end();
});

Deno.test("cbor stream: an item of an unexpected type is refused", () => {
  const refuse = (hex: string, read: (reader: CborReader) => unknown): void => {
    assertThrows(() => read(new CborReader(Uint8Array.fromHex(hex))), CborError);
  };
  refuse("20", (reader) => reader.unsigned());
  refuse("6161", (reader) => reader.integer());
  refuse("6161", (reader) => reader.bytes());
  refuse("4161", (reader) => reader.text());
  refuse("01", (reader) => reader.boolean());
  refuse("f6", (reader) => reader.boolean());
  refuse("a0", (reader) => reader.array());
  refuse("820102", (reader) => reader.expectArray(3));
  refuse("f5", (reader) => reader.float());
  refuse("", (reader) => reader.skip());
  refuse("00", (reader) => reader.end());
});

Deno.test("cbor stream: an array count that exceeds the input or the item limit is refused immediately", () => {
  assertThrows(
    () => new CborReader(Uint8Array.fromHex("9a0001000000")).array(),
    CborError,
    "do not fit into the remaining bytes",
  );
  const bytes = new Uint8Array(100_000);
  bytes.set([0x9a, 0x00, 0x01, 0x00, 0x01]);
  assertThrows(() => new CborReader(bytes).array(), CborError, "65536 is the limit");
});

Deno.test("cbor stream: the writer refuses counts that no reader accepts", () => {
  assertThrows(() => new CborWriter().array(65_537), CborError);
  assertThrows(() => new CborWriter().map(32_769), CborError);
  assertThrows(() => new CborWriter().array(-1), CborError);
  assertThrows(() => new CborWriter().integer(0.5), CborError);
  assertThrows(() => new CborWriter().integer(2 ** 53), CborError);
});

Deno.test("cbor stream: finish() copies the bytes, view() shares them, and reset() empties the writer", () => {
  const writer = new CborWriter(16);
  writer.text("abc");
  const copy = writer.finish();
  const view = writer.view();
  assertNotStrictEquals(copy.buffer, view.buffer);
  writer.reset();
  writer.text("xyz");
  assertEquals(new CborReader(copy).text(), "abc");
  assertEquals(new CborReader(view).text(), "xyz");
  assertEquals(writer.length, 4);
});

Deno.test("cbor stream: byte strings share the input's buffer unless copyBytes is set", () => {
  const bytes = encodeCbor(Uint8Array.of(1, 2, 3));
  assertStrictEquals(new CborReader(bytes).bytes().buffer, bytes.buffer);
  const copy = new CborReader(bytes, 0, { copyBytes: true }).bytes();
  assert(copy.buffer !== bytes.buffer);
  assertEquals(copy, Uint8Array.of(1, 2, 3));
});

Deno.test("cbor stream: reading may start at any offset", () => {
  const reader = new CborReader(Uint8Array.fromHex("ffff6161"), 2);
  assertEquals(reader.text(), "a");
  reader.end();
});
