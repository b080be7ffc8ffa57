/**
 * An entry as an item of a packed map (`packed/packed_map.ts`). These bytes never leave the process.
 *
 * | bytes | content |
 * |---|---|
 * | 1 | the value's kind (2 bits), whether a legacy measure follows (1 bit), and the size of the version |
 * | 1 to 7 | the version |
 * | 4 | the hash |
 * | 0 or 6 | the legacy measure |
 * | the rest | the value; text is in UTF-8 |
 *
 * An {@link IdEntry} has only the first two fields, and then the length of its id in two bytes.
 *
 * @module
 */
import { writeMeasured } from "./encoded_value.ts";
import {
  asciiKind,
  binaryKind,
  type BorrowedEntry,
  EncodedEntry,
  IdEntry,
  isBinary,
  LongEntry,
  LooseEntry,
  owned,
  SlabEntry,
  storedOf,
  textKind,
} from "./entry.ts";
import type { ItemCodec } from "./packed/packed_map.ts";
import { readInt32, readUint16, writeInt32, writeUint16 } from "./packed/record.ts";

const idKind = 3;
const kindMask = 3;
const legacyFlag = 4;
const versionSizeShift = 3;

const idLengthBytes = 2;
const hashBytes = 4;
const legacyBytes = 6;

/** Packs entries. The entries that it reads are borrowed; see {@link owned}. */
export const entryCodec: ItemCodec<BorrowedEntry> = {
  sizeOf(entry) {
    if (entry instanceof LooseEntry || entry instanceof LongEntry) return null;
    const headBytes = 1 + sizeOfVersion(entry.version);
    if (entry instanceof IdEntry) return entry.isLoose ? null : headBytes + idLengthBytes;
    return headBytes + hashBytes + (entry.legacy === null ? 0 : legacyBytes) + entry.bytes;
  },
  write(entry, target, start) {
    let at = start + 1;
    for (let rest = entry.version; rest > 0; rest = Math.floor(rest / 256)) target[at++] = rest;
    const head = (at - start - 1) << versionSizeShift;
    if (entry instanceof IdEntry) {
      target[start] = head | idKind;
      return writeUint16(target, at, entry.value.length);
    }
    const { legacy } = entry;
    target[start] = head | kindOf(entry) | (legacy === null ? 0 : legacyFlag);
    writeInt32(target, at, entry.hash);
    at += hashBytes;
    if (legacy !== null) {
      writeInt32(target, at, legacy.hash);
      writeUint16(target, at + hashBytes, legacy.length);
      at += legacyBytes;
    }
    writeMeasured(storedOf(entry), entry.bytes, target, at);
  },
  read(slab, start, end, key) {
    const { bytes } = slab;
    const head = bytes[start] ?? 0;
    const at = start + 1 + (head >>> versionSizeShift);
    let version = 0;
    for (let digit = at - 1; digit > start; digit--) version = 256 * version + (bytes[digit] ?? 0);
    const kind = head & kindMask;
    if (kind === idKind) return new IdEntry(key.slice(-readUint16(bytes, at)), version);
    const afterHash = at + hashBytes;
    if ((head & legacyFlag) === 0) return new SlabEntry(slab, afterHash, end, kind, version, readInt32(bytes, at));
    const entry = new SlabEntry(slab, afterHash + legacyBytes, end, kind, version, readInt32(bytes, at));
    entry.legacy = { hash: readInt32(bytes, afterHash), length: readUint16(bytes, afterHash + hashBytes) };
    return entry;
  },
  owned,
};

function sizeOfVersion(version: number): number {
  let size = 0;
  for (let limit = 1; version >= limit; limit *= 256) size++;
  return size;
}

function kindOf(entry: BorrowedEntry): number {
  if (entry instanceof EncodedEntry || entry instanceof SlabEntry) return entry.kind;
  if (isBinary(entry)) return binaryKind;
  return entry.value.length === entry.bytes ? asciiKind : textKind;
}
