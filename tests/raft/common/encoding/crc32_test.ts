/** Checks CRC-32 against its published check value and against a bitwise reference implementation. */
import { assertEquals } from "@std/assert";
import { crc32, crc32OfRange } from "../../../../raft/common/encoding/checksums.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

Deno.test("crc32: the checksum of '123456789' is the standard check value", () => {
  assertEquals(crc32(new TextEncoder().encode("123456789")), 0xcbf43926);
  assertEquals(crc32(new Uint8Array(0)), 0);
});

/** A reference implementation that follows the definition of CRC-32, one bit at a time. */
function plainCrc32(bytes: Uint8Array): number {
  let remainder = 0xffffffff;
  for (const byte of bytes) {
    remainder ^= byte;
    for (let bit = 0; bit < 8; bit++) remainder = (remainder >>> 1) ^ (remainder & 1 ? 0xedb88320 : 0);
  }
  return ~remainder >>> 0;
}

Deno.test("crc32: matches the reference implementation at every length and alignment", () => {
  const random = new SeededRandom("crc32");
  const bytes = Uint8Array.from({ length: 64 }, () => random.integer(256));
  for (let start = 0; start < 8; start++) {
    for (let end = start; end <= bytes.length; end++) {
      const part = bytes.subarray(start, end);
      assertEquals(crc32(part), plainCrc32(part));
    }
  }
});

Deno.test("crc32: computing a checksum in two parts gives the same result", () => {
  const bytes = Uint8Array.from({ length: 100 }, (_, at) => at * 7);
  for (let cut = 0; cut <= bytes.length; cut++) {
    assertEquals(crc32(bytes.subarray(cut), crc32(bytes.subarray(0, cut))), crc32(bytes));
  }
});

Deno.test("crc32: the checksum of a range equals that of its bytes, for short and long ranges", () => {
  const bytes = Uint8Array.from({ length: 300 }, (_, at) => at * 167);
  for (let start = 0; start < 100; start += 7) {
    for (let end = start; end <= bytes.length; end++) {
      assertEquals(crc32OfRange(bytes, start, end), crc32(bytes.slice(start, end)));
    }
  }
});
