/**
 * Items that end with a checksum, built without the codecs under test.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";

/** Encodes the fields as an item that ends with a correct checksum. */
export function itemOf(fields: readonly CborValue[]): Uint8Array {
  return withChecksum(uncheckedItemOf(fields));
}

/**
 * Encodes the fields as an item, but omits the checksum. The array header declares `count` elements. By default, that
 * is the number of fields plus one for the checksum.
 */
export function uncheckedItemOf(fields: readonly CborValue[], count: number = fields.length + 1): Uint8Array {
  const writer = new CborWriter();
  writer.array(count);
  for (const field of fields) writer.value(field);
  return writer.finish();
}

/** Appends the checksum of `bytes` as the last element. */
export function withChecksum(bytes: Uint8Array): Uint8Array {
  const writer = new CborWriter();
  writer.raw(bytes);
  writer.integer(crc32(bytes));
  return writer.finish();
}
