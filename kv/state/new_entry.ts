/**
 * Creates the entry for a write, and chooses its form (`entry.ts`) so that it takes what it is charged.
 *
 * An append to a value in a slab copies that value, which is short. A longer one grows in a buffer with free capacity,
 * so the amortized cost of an append depends only on the suffix. The key's new entry has a longer view of the same
 * buffer, and the old entry stays valid.
 *
 * @module
 */
import { isAscii } from "node:buffer";
import { maxValueBytes } from "../limits.ts";
import type { Value } from "../values.ts";
import { encodeText, measure, writeMeasured } from "./encoded_value.ts";
import {
  type BorrowedEntry,
  EncodedEntry,
  Entry,
  IdEntry,
  isBinary,
  LongEntry,
  LooseEntry,
  type NewEntry,
  storedOf,
  type StoreEntry,
  valueOf,
} from "./entry.ts";
import { holdsId, type MeasuredKey } from "./key_charges.ts";
import { crc32OfKept } from "../../raft/common/encoding/kept_bytes.ts";
import { Utf8Text } from "../../raft/common/encoding/utf8_text.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";

/** Maximum size of a value in a slab. Repacks would copy larger values often, and their objects weigh little. */
export const maxPackedBytes = 8 * 1024;

const thresholds = defineThresholds("kvEntry", {
  /** See {@link maxPackedBytes}. */
  packedBytes: { normal: maxPackedBytes, tiny: 8 },
  /**
   * A store with fewer keys is *small*. So few objects do not delay the collector, whereas a slab costs each put a copy,
   * and cannot share its values with the watch history.
   */
  smallStoreKeys: { normal: 32_768, tiny: 0 },
  /** Up to this charge, a small store keeps text as a string even if that takes twice its size, which speeds up reads. */
  wideTextBytes: { normal: 12 * 1024 * 1024, tiny: 0 },
  /** A {@link LongEntry} keeps a buffer of at most this multiple of its size alive. The quota does not count the excess. */
  sharedBufferFactor: { normal: 1 + 1 / 32, tiny: 1024 * 1024 },
});

/** A store that is charged more packs its entries even if it is small, because loose values are on the heap. */
const maxSmallStoreBytes = 64 * 1024 * 1024;

/**
 * A node may host hundreds of shards, so each is small only up to this share of those limits. Their histories together
 * hold up to 256 MiB, so sharing the values is worth more objects than in one store.
 */
export const shardShare = 1 / 32;

/** The strings of a loose entry may exceed their {@link looseFactorOf} by this many bytes. */
const maxLooseExcessBytes = 96;

/** Whether a store or shard with this many keys is small. */
export function isSmallStore(keyCount: number, isShard: boolean): boolean {
  return keyCount < (isShard ? shardShare : 1) * thresholds.smallStoreKeys;
}

/** Returns the multiple of their charge that the strings of a new entry may take, for it to stay an object; 0 if none may. */
export function looseFactorOf(keyCount: number, bytes: number, isShard: boolean): number {
  const share = isShard ? shardShare : 1;
  if (!isSmallStore(keyCount, isShard) || bytes >= share * maxSmallStoreBytes) return 0;
  return bytes < share * thresholds.wideTextBytes ? 2 : 17 / 16;
}

/** Whether a value of this size may be packed. */
export function fitsSlab(bytes: number): boolean {
  return bytes <= thresholds.packedBytes;
}

/** Whether an entry may keep a value in the buffer of its command: the value is long, and nearly fills that buffer. */
export function sharesBuffer({ length, buffer }: Uint8Array): boolean {
  return !fitsSlab(length) && buffer.byteLength <= thresholds.sharedBufferFactor * length;
}

/** Returns an entry for the value of a put. */
export function entryOf(value: Value | Utf8Text, version: number): NewEntry {
  const isBinary = value instanceof Uint8Array;
  const stored = value instanceof Utf8Text ? value.bytes : value;
  if (typeof stored === "string" && fitsSlab(stored.length)) {
    const { bytes, hash } = measure(stored);
    return new Entry(stored, version, bytes, hash);
  }
  const encoded = typeof stored === "string" ? encodeText(stored) : stored;
  const bytes = encoded.length;
  const hash = crc32OfKept(encoded) | 0;
  if (fitsSlab(bytes) && !isBinary) return textEntry(encoded, version, hash);
  // A small view would keep a large network buffer in memory.
  const kept = sharesBuffer(encoded) ? encoded : new Uint8Array(encoded);
  return fitsSlab(bytes) ? new Entry(kept, version, bytes, hash) : new LongEntry(kept, isBinary, version, hash);
}

function textEntry(utf8: Uint8Array, version: number, hash: number): EncodedEntry {
  const entry = new EncodedEntry(utf8, 0, utf8.length, false, version);
  entry.hash = hash;
  entry.isAscii = isAscii(utf8);
  return entry;
}

/** Returns an entry with the same value, which is not hashed again. */
export function withVersion(entry: StoreEntry, version: number): StoreEntry {
  const moved = entry instanceof LongEntry
    ? new LongEntry(entry.encoded, entry.isBinary, version, entry.hash, entry.canGrow)
    : new Entry(entry.value, version, entry.bytes, entry.hash);
  moved.legacy = entry.legacy;
  return moved;
}

/** Holds short text between its append and its copy into a slab. */
let appendedText: Uint8Array | undefined;

/** Returns an entry for `previous` followed by `suffix` of the same type, or null if that is too long for a value. */
export function appended(previous: BorrowedEntry, suffix: Value, version: number): NewEntry | null {
  const { bytes: before, hash: hashBefore } = previous;
  const { bytes: added, hash } = measure(suffix, hashBefore);
  const bytes = before + added;
  if (bytes > maxValueBytes) return null;
  const stored = storedOf(previous);
  const isText = typeof suffix === "string";
  // The result of `+` would be a rope, which takes more memory with each append.
  if (typeof stored === "string" && fitsSlab(bytes)) return new Entry([stored, suffix].join(""), version, bytes, hash);
  let grown = previous instanceof LongEntry && previous.canGrow ? extended(previous.encoded, bytes) : null;
  if (grown === null) {
    grown = spaceFor(bytes, isText);
    writeMeasured(stored, before, grown, 0);
  }
  writeMeasured(suffix, added, grown, before);
  if (!fitsSlab(bytes)) return new LongEntry(grown, !isText, version, hash, true);
  return isText ? textEntry(grown, version, hash) : new Entry(grown, version, bytes, hash);
}

/** Only the latest entry of a key is ever extended, so the rest of its buffer is free. */
function extended({ buffer }: Uint8Array, bytes: number): Uint8Array | null {
  return bytes <= buffer.byteLength ? new Uint8Array(buffer, 0, bytes) : null;
}

function spaceFor(bytes: number, isText: boolean): Uint8Array {
  // The quota does not count the free capacity, so keep it small.
  if (!fitsSlab(bytes)) return new Uint8Array(Math.min(bytes + (bytes >>> 4), maxValueBytes)).subarray(0, bytes);
  if (!isText) return new Uint8Array(bytes);
  appendedText ??= new Uint8Array(maxPackedBytes);
  return appendedText.subarray(0, bytes);
}

/** Returns an equal entry in the form that the store keeps under this key. */
export function storedForm<Given extends BorrowedEntry>(
  key: MeasuredKey,
  entry: Given,
  looseFactor: number,
): Given | StoreEntry {
  if (key.stemBytes > 0 && !isBinary(entry) && entry.bytes <= key.bytes) {
    const id = valueOf(entry);
    if (holdsId(key, id)) return idEntryOf(key, id as string, entry.version, looseFactor);
  }
  if (entry instanceof LongEntry) return entry;
  const { version, bytes, hash, legacy } = entry;
  if (!fitsSlab(bytes)) {
    const stored = storedOf(entry);
    const encoded = typeof stored === "string" ? encodeText(stored) : new Uint8Array(stored);
    return Object.assign(new LongEntry(encoded, isBinary(entry), version, hash), { legacy });
  }
  if (looseFactor === 0) return entry;
  const value = valueOf(entry);
  return mayBeLoose(key, heapBytesOf(value, bytes), bytes, looseFactor)
    ? new LooseEntry(value, version, bytes, hash, legacy)
    : entry;
}

/** Returns the entry of a key that {@link holdsId}. */
export function idEntryOf(key: MeasuredKey, id: string, version: number, looseFactor: number): IdEntry {
  return new IdEntry(id, version, looseFactor > 0 && mayBeLoose(key, id.length, 0, looseFactor));
}

function mayBeLoose(
  { text, bytes, stemBytes }: MeasuredKey,
  valueHeapBytes: number,
  valueCharge: number,
  factor: number,
): boolean {
  const charge = bytes - stemBytes + valueCharge;
  return heapBytesOf(text, bytes) + valueHeapBytes <= factor * charge + maxLooseExcessBytes;
}

/**
 * Returns the memory of a value's content, whose size is `bytes`. V8 may store a string that is not ASCII in two bytes
 * per code unit, even if only one character needs them.
 */
export function heapBytesOf(value: Value, bytes: number): number {
  return value.length === bytes ? bytes : 2 * value.length;
}
