/**
 * The bytes of records and prefixes in a slab. They never leave the process, so the format may change in any release.
 *
 * | bytes of a record | content |
 * |---|---|
 * | 2 | twice the size of the record, plus 1 if *spare* bytes follow it; the first two of those hold their number |
 * | 2 | twice the size of the suffix, plus 1 unless the whole key is ASCII |
 * | 4 | the offset of the key's prefix |
 * | any | the *suffix*: the rest of the key |
 * | the rest | the item, as its codec wrote it |
 *
 * | bytes of a prefix | content |
 * |---|---|
 * | 2 | the size of the text |
 * | 2 | the number of live records that use it. No pass reads this, so it may change in a pinned slab |
 * | any | the text |
 *
 * Keys are in the code of `key_code.ts`, and a prefix may end within a code unit. Numbers are little-endian.
 *
 * @module
 */
import { readCode, writeCode } from "./key_code.ts";
import { decodeLatin1 } from "../../../raft/common/encoding/latin1.ts";

const suffixField = 2;
const prefixField = 4;
export const recordHeadBytes = 8;

const usersField = 2;
export const prefixHeadBytes = 4;

/** Each slab begins with an empty prefix, so that a record that uses it can be read without another cache miss. */
export const emptyPrefix = 0;

/** Up to this size, counting the whole key, the fields of both heads fit into 16 bits. */
export const maxRecordBytes = 0x7fff;

/** Returns the size of the record at an offset, without its spare bytes. */
export function recordSize(bytes: Uint8Array, record: number): number {
  return readUint16(bytes, record) >>> 1;
}

export function spareSize(bytes: Uint8Array, record: number): number {
  const field = readUint16(bytes, record);
  return (field & 1) === 0 ? 0 : readUint16(bytes, record + (field >>> 1));
}

/** A single spare byte cannot hold its number, and becomes dead. */
export function setRecordSize(bytes: Uint8Array, record: number, size: number, spare: number): void {
  const hasSpare = spare >= 2;
  writeUint16(bytes, record, 2 * size + (hasSpare ? 1 : 0));
  if (hasSpare) writeUint16(bytes, record + size, spare);
}

export function suffixSize(bytes: Uint8Array, record: number): number {
  return readUint16(bytes, record + suffixField) >>> 1;
}

export function hasAsciiKey(bytes: Uint8Array, record: number): boolean {
  return ((bytes[record + suffixField] ?? 0) & 1) === 0;
}

export function setSuffixSize(bytes: Uint8Array, record: number, size: number, isAscii: boolean): void {
  writeUint16(bytes, record + suffixField, 2 * size + (isAscii ? 0 : 1));
}

/** Returns the offset of a record's item. */
export function itemOffset(bytes: Uint8Array, record: number): number {
  return record + recordHeadBytes + suffixSize(bytes, record);
}

/** Returns the offset of a record's prefix. */
export function prefixOf(bytes: Uint8Array, record: number): number {
  return readInt32(bytes, record + prefixField);
}

export function setPrefix(bytes: Uint8Array, record: number, prefix: number): void {
  writeInt32(bytes, record + prefixField, prefix);
}

/** Returns the size of the text of the prefix at an offset. */
export function prefixSize(bytes: Uint8Array, prefix: number): number {
  return prefix === emptyPrefix ? 0 : readUint16(bytes, prefix);
}

export function setPrefixSize(bytes: Uint8Array, prefix: number, size: number): void {
  writeUint16(bytes, prefix, size);
}

/** Returns the number of records that use a prefix. */
export function usersOf(bytes: Uint8Array, prefix: number): number {
  return readUint16(bytes, prefix + usersField);
}

/** Changes the number of records that use a prefix, and returns it. */
export function addUsers(bytes: Uint8Array, prefix: number, added: number): number {
  const users = usersOf(bytes, prefix) + added;
  writeUint16(bytes, prefix + usersField, users);
  return users;
}

/** The code of the *sought key*, to which records are compared. */
const sought = new Uint8Array(3 * maxRecordBytes);
const soughtKey = { text: "", size: 0, isAscii: true, hash: 0 };

/** Sets the sought key, and returns its size. A very long one is cut, but stays longer than the key of any record. */
export function seek(key: string): number {
  const length = Math.min(key.length, maxRecordBytes);
  let allBits = 0;
  let hash = 0;
  for (let at = 0; at < length; at++) {
    const unit = key.charCodeAt(at);
    sought[at] = unit;
    allBits |= unit;
    hash = ((hash << 5) + hash + unit) | 0;
  }
  soughtKey.text = key;
  soughtKey.isAscii = allBits < 0x80;
  soughtKey.size = soughtKey.isAscii ? length : writeCode(key, 0, length, sought, 0);
  // Small enough for V8 not to allocate the number.
  soughtKey.hash = hash & 0x3fff_ffff;
  return soughtKey.size;
}

/** Like {@link seek}, but faster if the key is the sought one already. */
export function seekAgain(key: string): number {
  return key === soughtKey.text ? soughtKey.size : seek(key);
}

/** Returns a hash of the sought key. {@link seek} computes it, which saves a second loop over the key. */
export function soughtHash(): number {
  return soughtKey.hash;
}

/** Writes a prefix that is the first `size` bytes of the sought key. */
export function writeSoughtPrefix(bytes: Uint8Array, prefix: number, size: number): void {
  setPrefixSize(bytes, prefix, size);
  copyBytes(sought, 0, size, bytes, prefix + prefixHeadBytes);
}

/** Writes all but the item of a record for the sought key, which must begin with this prefix. */
export function writeSoughtRecord(
  bytes: Uint8Array,
  record: number,
  size: number,
  spare: number,
  prefix: number,
): void {
  const cut = prefixSize(bytes, prefix);
  setRecordSize(bytes, record, size, spare);
  setSuffixSize(bytes, record, soughtKey.size - cut, soughtKey.isAscii);
  setPrefix(bytes, record, prefix);
  if (prefix !== emptyPrefix) addUsers(bytes, prefix, 1);
  copyBytes(sought, cut, soughtKey.size - cut, bytes, record + recordHeadBytes);
}

/** Returns the first position in a range at which the bytes at `start` differ from the sought key, or `until`. */
function firstDifference(bytes: Uint8Array, start: number, from: number, until: number): number {
  let at = from;
  while (at < until && bytes[start + at] === sought[at]) at++;
  return at;
}

/** Returns the number of bytes that a prefix shares with the sought key. */
export function sharedWithPrefix(bytes: Uint8Array, prefix: number, soughtSize: number): number {
  return firstDifference(bytes, prefix + prefixHeadBytes, 0, Math.min(prefixSize(bytes, prefix), soughtSize));
}

/**
 * Compares a record's key with the sought key, given that their first `from` bytes are equal. Returns 0 if the keys are
 * equal. Otherwise returns 1 plus the number of bytes that they share, negated if the record's key is the lesser.
 */
export function compareKey(bytes: Uint8Array, record: number, soughtSize: number, from: number): number {
  const prefix = prefixOf(bytes, record);
  const cut = prefixSize(bytes, prefix);
  const size = cut + suffixSize(bytes, record);
  const shorter = Math.min(size, soughtSize);
  let start = prefix + prefixHeadBytes;
  let at = firstDifference(bytes, start, from, Math.min(cut, soughtSize));
  if (at >= cut) {
    start = record + recordHeadBytes - cut;
    at = firstDifference(bytes, start, at, shorter);
  }
  if (at < shorter) return (bytes[start + at] ?? 0) < (sought[at] ?? 0) ? -1 - at : 1 + at;
  if (size === soughtSize) return 0;
  return size < soughtSize ? -1 - shorter : 1 + shorter;
}

/** One array for each length of a short key, for which a loop is faster than a call of native code. */
const shortKeyUnits = Array.from({ length: 25 }, (_, length) => Array.from({ length }, () => 0));

/** Where the two parts of any other key are joined. A range finds its prefix already there. */
const joined = new Uint8Array(maxRecordBytes);
let joinedSlab: Uint8Array | null = null;
let joinedPrefix = 0;

export function readKey(bytes: Uint8Array, record: number): string {
  const prefix = prefixOf(bytes, record);
  const cut = prefixSize(bytes, prefix);
  const size = cut + suffixSize(bytes, record);
  const prefixStart = prefix + prefixHeadBytes;
  const suffixStart = record + recordHeadBytes;
  const isAscii = hasAsciiKey(bytes, record);
  if (isAscii && size < shortKeyUnits.length) {
    const units = shortKeyUnits[size] as number[];
    for (let at = 0; at < cut; at++) units[at] = bytes[prefixStart + at] ?? 0;
    for (let at = cut; at < size; at++) units[at] = bytes[suffixStart - cut + at] ?? 0;
    return String.fromCharCode(...units);
  }
  if (isAscii && cut === 0) return decodeLatin1(bytes, suffixStart, suffixStart + size);
  if (bytes !== joinedSlab || prefix !== joinedPrefix) {
    copyBytes(bytes, prefixStart, cut, joined, 0);
    joinedSlab = bytes;
    joinedPrefix = prefix;
  }
  copyBytes(bytes, suffixStart, size - cut, joined, cut);
  return isAscii ? decodeLatin1(joined, 0, size) : readCode(joined, size);
}

/** Up to this size, a loop is faster than creating a subarray. */
const maxLoopBytes = 32;

export function copyBytes(source: Uint8Array, start: number, size: number, target: Uint8Array, offset: number): void {
  if (size > maxLoopBytes) target.set(source.subarray(start, start + size), offset);
  else for (let at = 0; at < size; at++) target[offset + at] = source[start + at] ?? 0;
}

/** A slot has this size. Slots run backward from the end of their buffer, so that they grow towards the records. */
export const slotBytes = 4;

export function readSlot(slots: Uint8Array, position: number): number {
  return readInt32(slots, slots.length - slotBytes * (position + 1));
}

export function writeSlot(slots: Uint8Array, position: number, slot: number): void {
  writeInt32(slots, slots.length - slotBytes * (position + 1), slot);
}

/** Moves the slots from `from` up to `until` by one position. */
export function shiftSlots(slots: Uint8Array, from: number, until: number, by: 1 | -1): void {
  const start = slots.length - slotBytes * until;
  if (from < until) slots.copyWithin(start - by * slotBytes, start, slots.length - slotBytes * from);
}

export function copySlots(source: Uint8Array, count: number, target: Uint8Array): void {
  const size = slotBytes * count;
  copyBytes(source, source.length - size, size, target, target.length - size);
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
  return (bytes[at] ?? 0) | (bytes[at + 1] ?? 0) << 8 | (bytes[at + 2] ?? 0) << 16 | (bytes[at + 3] ?? 0) << 24;
}

export function writeInt32(bytes: Uint8Array, at: number, number: number): void {
  bytes[at] = number;
  bytes[at + 1] = number >>> 8;
  bytes[at + 2] = number >>> 16;
  bytes[at + 3] = number >>> 24;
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
