import { assertEquals } from "@std/assert";
import { crc32 } from "node:zlib";
import { measure, writeMeasured } from "../../kv/state/encoded_value.ts";
import { continueHash, emptyHash } from "../../kv/values.ts";

Deno.test("values: a key's hash is FNV-1a", () => {
  assertEquals(continueHash(emptyHash, "foobar") >>> 0, 0xbf9cf968);
  assertEquals(continueHash(emptyHash, new TextEncoder().encode("foobar")) >>> 0, 0xbf9cf968);
});

Deno.test("values: a string of any length has its size in UTF-8, and the CRC-32 of those bytes", () => {
  for (const length of [100_000, 10_923, 10_922, 81, 80, 49, 48, 2]) {
    for (const character of ["b", "é", "€", "😀"]) {
      for (const text of [character.padStart(length, "xyz"), character.repeat(length / character.length)]) {
        const expected = { bytes: new TextEncoder().encode(text).length, hash: crc32(text, 7) | 0 };
        assertEquals(measure(text, 7), expected, `${length} code units with ${character}`);
      }
    }
  }
});

Deno.test("writeMeasured: writes its own string, whatever was measured before", () => {
  const long = (length: number) => "0123456789".repeat(length).slice(0, length);
  const strings = ["", "short", "shört", "a".repeat(300), "b".repeat(300), "é".repeat(300), long(10_922), long(10_923)];
  for (const text of strings) {
    for (const later of strings) {
      measure(text);
      measure(later);
      const expected = new TextEncoder().encode(text);
      const target = new Uint8Array(expected.length);
      writeMeasured(text, target.length, target, 0);
      assertEquals(target, expected);
    }
  }
});
