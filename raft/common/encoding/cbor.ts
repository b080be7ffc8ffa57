/**
 * CBOR (RFC 8949) as Balsa uses it on disk and on the wire: a strict, deterministic subset. Each value has exactly one
 * encoding, and the decoder accepts no other.
 *
 * The subset, by major type (RFC 8949 section 3.1):
 *
 * | type | values | rule |
 * |---|---|---|
 * | 0, 1 | integers | from -(2^53 - 1) to 2^53 - 1 |
 * | 2 | byte strings | a `Uint8Array` |
 * | 3 | text strings | always valid UTF-8; lone surrogates cannot be encoded |
 * | 4 | arrays | |
 * | 5 | maps | unique text keys, sorted bytewise by their encodings (so shorter keys come first) |
 * | 7 | `false` `true` `null` | F4, F5, F6 |
 * | 7 | float64 | FB, only for finite numbers that are not integers of the range above; -0 is written as 0 |
 *
 * All lengths and integers use their shortest form (section 4.2.1), and all lengths are definite. The decoder rejects
 * tags, `undefined`, other simple values, half- and single-precision floats, NaN, infinities, indefinite lengths and
 * trailing bytes. Values are nested at most {@link maxDepth} deep and have at most {@link maxItems} items. *Before* the
 * decoder allocates memory, it checks that a declared length or count fits in the remaining input.
 *
 * @example Encode and decode a value
 * ```ts
 * import { decodeCbor, encodeCbor } from "./cbor.ts";
 *
 * const bytes = encodeCbor(["put", "color", "blue"]);
 * console.log(bytes.toHex()); // 836370757465636f6c6f7264626c7565
 * console.log(decodeCbor(bytes)); // [ "put", "color", "blue" ]
 * ```
 *
 * @module
 */
import { CborReader } from "./cbor_reader.ts";
import type { CborValue } from "./cbor_value.ts";
import { CborWriter } from "./cbor_writer.ts";

export { CborError, type CborValue, maxDepth, maxItems } from "./cbor_value.ts";

/** Returns the encoding of `value`. Throws a {@link CborError} for a value that the subset cannot express. */
export function encodeCbor(value: CborValue): Uint8Array {
  const writer = new CborWriter();
  writer.value(value);
  return writer.finish();
}

/**
 * Decodes `bytes`. Byte strings in the result are subarrays of `bytes`, and maps are objects without a prototype.
 * Throws a {@link CborError} if the encoding is outside the subset or has trailing bytes.
 */
export function decodeCbor(bytes: Uint8Array): CborValue {
  const reader = new CborReader(bytes);
  const value = reader.value();
  reader.end();
  return value;
}
