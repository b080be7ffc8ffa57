import { assertEquals } from "@std/assert";
import { continueHash, emptyHash, measure, writeMeasured } from "../../kv/values.ts";

Deno.test("values: the hash is FNV-1a", () => {
  assertEquals(continueHash(emptyHash, "foobar") >>> 0, 0xbf9cf968);
  assertEquals(continueHash(emptyHash, new TextEncoder().encode("foobar")) >>> 0, 0xbf9cf968);
});

Deno.test("values: a string of any length has its size in UTF-8, and the hash of its code units", () => {
  for (const length of [100_000, 32_769, 32_768, 257, 256, 255, 2]) {
    for (const character of ["b", "é", "€", "😀"]) {
      for (const text of [character.padStart(length, "xyz"), character.repeat(length / character.length)]) {
        const expected = { bytes: new TextEncoder().encode(text).length, hash: continueHash(7, text) };
        assertEquals(measure(7, text), expected, `${length} code units with ${character}`);
      }
    }
  }
});

Deno.test("writeMeasured: writes its own string, whatever was measured before", () => {
  const long = (length: number) => "0123456789".repeat(length).slice(0, length);
  const strings = ["", "short", "a".repeat(300), "b".repeat(300), "é".repeat(300), long(32_768), long(32_769)];
  for (const text of strings) {
    for (const later of strings) {
      measure(emptyHash, text);
      measure(emptyHash, later);
      const expected = new TextEncoder().encode(text);
      const target = new Uint8Array(expected.length);
      writeMeasured(text, target);
      assertEquals(target, expected);
    }
  }
});
