/**
 * The bytes of a record in a slab. They never leave the process, so the format may change in any release.
 *
 * | bytes | content |
 * |---|---|
 * | 2 | the size of the record |
 * | 2 | twice the number of code units in the key, plus 1 if the key is *wide* |
 * | 1 per code unit, or 2 if wide | the key |
 * | the rest | the item, as its codec wrote it |
 *
 * A key is wide if it has a code unit above 255. Keys are not in UTF-8, because they are ordered by code units, and
 * because the bound of a range may contain a lone surrogate. Numbers are little-endian.
 *
 * @module
 */
import { decodeLatin1 } from "../../../raft/common/encoding/latin1.ts";

const keyLengthField = 2;
const headBytes = 4;

/** Up to this size, both fields of the head fit into 16 bits. */
export const maxRecordBytes = 0x7fff;

const wideUnit = /[\u0100-\uffff]/;

/** Returns the size of a record without its item. */
export function keyedSizeOf(key: string): number {
  return headBytes + (wideUnit.test(key) ? 2 : 1) * key.length;
}

/** Returns the size of the record at an offset. */
export function recordSize(bytes: Uint8Array, record: number): number {
  return readUint16(bytes, record);
}

export function setRecordSize(bytes: Uint8Array, record: number, size: number): void {
  writeUint16(bytes, record, size);
}

/** Returns the offset of a record's item. */
export function itemOffset(bytes: Uint8Array, record: number): number {
  const field = readUint16(bytes, record + keyLengthField);
  return record + headBytes + ((field >>> 1) << (field & 1));
}

export function writeKey(bytes: Uint8Array, record: number, key: string): void {
  const isWide = wideUnit.test(key);
  const start = record + headBytes;
  writeUint16(bytes, record + keyLengthField, 2 * key.length + Number(isWide));
  for (let at = 0; at < key.length; at++) {
    if (isWide) writeUint16(bytes, start + 2 * at, key.charCodeAt(at));
    else bytes[start + at] = key.charCodeAt(at);
  }
}

export function readKey(bytes: Uint8Array, record: number): string {
  const field = readUint16(bytes, record + keyLengthField);
  const length = field >>> 1;
  const start = record + headBytes;
  if ((field & 1) === 0) return readNarrowKey(bytes, start, length);
  const units: number[] = [];
  for (let at = 0; at < length; at++) units.push(readUint16(bytes, start + 2 * at));
  return String.fromCharCode(...units);
}

/** One array for each length of a short key, for which a loop is faster than a call of native code. */
const shortKeyUnits = Array.from({ length: 25 }, (_, length) => Array.from({ length }, () => 0));

function readNarrowKey(bytes: Uint8Array, start: number, length: number): string {
  const units = shortKeyUnits[length];
  if (units === undefined) return decodeLatin1(bytes, start, start + length);
  for (let at = 0; at < length; at++) units[at] = bytes[start + at] ?? 0;
  return String.fromCharCode(...units);
}

/**
 * Compares a record's key with `key`, given that their first `from` code units are equal. Returns 0 if the keys are
 * equal. Otherwise returns 1 plus the length of their common prefix, negated if the record's key is the lesser.
 */
export function compareKey(bytes: Uint8Array, record: number, key: string, from: number): number {
  const field = readUint16(bytes, record + keyLengthField);
  const length = field >>> 1;
  const isWide = (field & 1) === 1;
  const start = record + headBytes;
  const shorter = Math.min(length, key.length);
  for (let at = from; at < shorter; at++) {
    const unit = isWide ? readUint16(bytes, start + 2 * at) : bytes[start + at] ?? 0;
    const sought = key.charCodeAt(at);
    if (unit !== sought) return unit < sought ? -1 - at : 1 + at;
  }
  if (length === key.length) return 0;
  return length < key.length ? -1 - shorter : 1 + shorter;
}

// A DataView would be another object for each slab, and another cache miss for each access.

export function readUint16(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) | (bytes[at + 1] ?? 0) << 8;
}

export function writeUint16(bytes: Uint8Array, at: number, number: number): void {
  bytes[at] = number;
  bytes[at + 1] = number >>> 8;
}

export function readInt32(bytes: Uint8Array, at: number): number {
  return readUint16(bytes, at) | readUint16(bytes, at + 2) << 16;
}

export function writeInt32(bytes: Uint8Array, at: number, number: number): void {
  writeUint16(bytes, at, number);
  writeUint16(bytes, at + 2, number >>> 16);
}

/** Reads a safe integer from eight bytes. */
export function readInteger(bytes: Uint8Array, at: number): number {
  const low = readInt32(bytes, at) >>> 0;
  const high = readInt32(bytes, at + 4);
  return high === 0 ? low : high * 2 ** 32 + low;
}

export function writeInteger(bytes: Uint8Array, at: number, number: number): void {
  writeInt32(bytes, at, number | 0);
  writeInt32(bytes, at + 4, Math.floor(number / 2 ** 32));
}
