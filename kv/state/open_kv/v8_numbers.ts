/**
 * V8's serialization of numbers and bigints, the operands of `sum`. The bytes depend only on the value, so all nodes
 * write identical bytes.
 *
 * ```text
 * 0xff, the format version, any number of 0x00 padding bytes, then one of:
 *   "I", a 32-bit integer as a varint, with its sign in the lowest bit
 *   "U", an unsigned 32-bit integer as a varint
 *   "N", double, little-endian
 *   "Z", varint of 2 * length + (1 if it is negative), the absolute value in `length` bytes, little-endian
 * ```
 *
 * @module
 */
import { Buffer } from "node:buffer";

const formatVersion = 15;
const tags = { int32: 0x49, uint32: 0x55, double: 0x4e, bigint: 0x5a } as const;

/**
 * Maximum size of a bigint in bytes. With larger bigints, a write with 1,000 `sum` mutations would block all nodes for
 * seconds.
 */
const maxBigintBytes = 1024;

/** Decodes a number. Returns null if the bytes hold another type, are invalid, or are too long. */
export function decodeV8Number(bytes: Uint8Array): number | bigint | null {
  if (bytes[0] !== 0xff) return null;
  const start = bytes.findIndex((byte, at) => at > 1 && byte !== 0);
  const tag = bytes[start];
  const content = bytes.subarray(start + 1);
  if (tag === tags.double) {
    return content.length < 8 ? null : new DataView(content.buffer, content.byteOffset).getFloat64(0, true);
  }
  if (tag !== tags.int32 && tag !== tags.uint32 && tag !== tags.bigint) return null;
  const end = content.findIndex((byte) => byte < 128) + 1;
  if (end < 1 || end > 5) return null;
  const head = content.subarray(0, end).reduceRight((value, byte) => value * 128 + (byte & 127), 0);
  if (tag === tags.uint32) return head;
  const isNegative = head % 2 === 1;
  const amount = Math.floor(head / 2);
  if (tag === tags.int32) return isNegative ? -amount - 1 : amount;
  const digits = content.slice(end, end + amount).reverse();
  if (digits.length < amount || amount > maxBigintBytes) return null;
  const bigint = BigInt(`0x0${Buffer.from(digits).toString("hex")}`);
  return isNegative ? -bigint : bigint;
}

/** Encodes a number. */
export function encodeV8Number(value: number | bigint): Uint8Array {
  if (typeof value === "number") {
    const bytes = Uint8Array.of(0xff, formatVersion, tags.double, 0, 0, 0, 0, 0, 0, 0, 0);
    // The sign bit of NaN depends on the processor, so write fixed bytes.
    if (Number.isNaN(value)) bytes.set([0xf8, 0x7f], 9);
    else new DataView(bytes.buffer).setFloat64(3, value, true);
    return bytes;
  }
  const hex = (value < 0n ? -value : value).toString(16);
  // V8 expects whole words of 8 bytes.
  const digits = value === 0n ? [] : Buffer.from(hex.padStart(Math.ceil(hex.length / 16) * 16, "0"), "hex").reverse();
  const head: number[] = [];
  let rest = 2 * digits.length + (value < 0n ? 1 : 0);
  for (; rest >= 128; rest >>>= 7) head.push(rest % 128 + 128);
  return Uint8Array.of(0xff, formatVersion, tags.bigint, ...head, rest, ...digits);
}
