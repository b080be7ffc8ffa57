import { assertEquals } from "@std/assert";
import { Buffer, isUtf8 } from "node:buffer";
import { crc32 } from "node:zlib";
import { EncodedValue, measure, measureAll } from "../../../kv/state/encoded_value.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";

function measured(parts: readonly Uint8Array[], isBinary = (_at: number) => false): EncodedValue[] {
  let end = 0;
  const values = parts.map(({ length }, at) => new EncodedValue(end, end += length, isBinary(at)));
  measureAll(values, Uint8Array.from([0, ...parts.flatMap((part) => [...part])]).subarray(1));
  return values;
}

Deno.test("measure and measureAll: give the CRC-32 of the encoded value", () => {
  const random = new SeededRandom(1);
  const below = (limit: number) => Math.floor(random.next() * limit);
  const parts = [..."\0\x7f\x80ж\u07ff\u0800\ud7ff\ue000\ufeff\uffff\u{10000}🎉\u{10ffff}", "ascii ".repeat(15)];
  const text = () => Array.from({ length: below(9) }, () => parts[below(20)] ?? parts.at(-1)).join("");
  const bytes = () => Uint8Array.from({ length: below(100) }, () => below(256));
  for (let round = 0; round < 150; round++) {
    const values = Array.from({ length: below(11) }, () => below(4) < round % 5 ? bytes() : text());
    const encoded = values.map((value) => typeof value === "string" ? new TextEncoder().encode(value) : value);
    assertEquals(
      measured(encoded, (at) => typeof values[at] !== "string").map((one) => [one.isValid, one.hash, one.isAscii]),
      values.map((value) => [true, crc32(value) | 0, typeof value === "string" && /^\p{ASCII}*$/u.test(value)]),
    );
    let whole = 0;
    for (const [at, value] of values.entries()) {
      assertEquals(measure(value), { bytes: encoded[at].length, hash: crc32(value) | 0 });
      whole = measure(value, whole).hash;
    }
    assertEquals(whole, crc32(Buffer.concat(encoded)) | 0);
  }
});

Deno.test("measureAll: accepts exactly the sequences that are UTF-8, whatever follows them", () => {
  const sequences: Uint8Array[] = [];
  for (let first = 0x7f; first <= 0xff; first++) {
    for (const second of [0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0]) {
      for (const rest of [[], [0x80], [0xbf], [0x41], [0x80, 0x80], [0xbf, 0xbf], [0x80, 0xc0], [0x80, 0x80, 0x80]]) {
        sequences.push(Uint8Array.of(first, second, ...rest), Uint8Array.of(0x80));
      }
    }
  }
  const values = measured(sequences);
  assertEquals(sequences.filter((bytes, at) => values[at]?.isValid !== isUtf8(bytes)), []);
});
