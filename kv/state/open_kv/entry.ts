/**
 * The entries of the table, as objects and as items of a packed map (`kv/state/packed/packed_map.ts`).
 *
 * @module
 */
import type { KvValue } from "./messages.ts";
import { CorruptStateError } from "../corruption.ts";
import type { Movable } from "../packed/long_values.ts";
import { fitsSlab } from "../new_entry.ts";
import type { ItemCodec } from "../packed/packed_map.ts";
import { readInt32, readInteger, writeInt32, writeInteger } from "../packed/record.ts";
import type { Slab } from "../packed/slab.ts";
import { Pool } from "../../../raft/common/encoding/cbor_writer.ts";
import { crc32, finishMix, mixWord } from "../../../raft/common/encoding/checksums.ts";

/** What an entry has besides its bytes. */
interface EntryFields extends Pick<KvValue, "encoding"> {
  /** The version of the write that set this value, at least 1. */
  readonly version: number;
  /** The cluster time at which the key expires, or 0 if it never expires. */
  readonly expiresAtMs: number;
}

/** A key's value. Immutable, so that snapshots may share it. */
export interface TableEntry extends EntryFields, KvValue {}

/** An entry that may be in a slab. Its fields stay valid, but its methods can throw once the table has changed. */
export interface BorrowedTableEntry extends EntryFields {
  /** The size of the value. */
  readonly bytes: number;
  /** What {@link digestOf} returned when the entry was written. */
  readonly digest: number;
  /** Returns the value without copying it. The next write may change or free those bytes. */
  view(): Uint8Array;
  /** Returns bytes that stay valid. Keeping them can keep a chunk of a pool alive. */
  valueForReply(): Uint8Array;
}

/** Returns what an entry with the value `data` adds to `ConnectTable.digest`. */
function digestOf(key: string, data: Uint8Array, { encoding, version, expiresAtMs }: EntryFields): number {
  let state = mixWord(crc32(data), encoding);
  for (const number of [version, expiresAtMs]) state = mixWord(mixWord(state, number), number / 2 ** 32);
  for (let at = 0; at < key.length; at++) state = mixWord(state, key.charCodeAt(at));
  return finishMix(state) | 0;
}

/** Like `entry.view()`, but throws a {@link CorruptStateError} if the entry is not what was written. */
export function checkedView(key: string, entry: BorrowedTableEntry): Uint8Array {
  const data = entry.view();
  if (digestOf(key, data, entry) !== entry.digest) throw corruptEntry();
  return data;
}

/** Returns the error for an entry that has changed in memory. */
export function corruptEntry(): CorruptStateError {
  return new CorruptStateError("an entry of Deno KV");
}

/** An entry that is not in a slab, or not yet. */
export class ObjectEntry implements BorrowedTableEntry, Movable {
  readonly encoding: number;
  readonly version: number;
  readonly expiresAtMs: number;
  readonly digest: number;
  #data: Uint8Array;

  /** It keeps `data` without copying it. */
  constructor(key: string, data: Uint8Array, fields: EntryFields) {
    this.encoding = fields.encoding;
    this.version = fields.version;
    this.expiresAtMs = fields.expiresAtMs;
    this.digest = digestOf(key, data, fields);
    this.#data = data;
  }

  get bytes(): number {
    return this.#data.length;
  }

  get encoded(): Uint8Array {
    return this.#data;
  }

  moveTo(encoded: Uint8Array): void {
    this.#data = encoded;
  }

  view(): Uint8Array {
    return this.#data;
  }

  valueForReply(): Uint8Array {
    return this.#data;
  }
}

/** An entry that is never packed. */
export class LooseTableEntry extends ObjectEntry {}

// The offsets of an item's fields.
const versionField = 0;
const expiryField = 8;
const digestField = 16;
const encodingField = 20;
const dataField = 21;

const replyPool = new Pool();

/** Checks, overwrites and deletions need only the fields, so the value stays in the slab. */
class SlabEntry implements BorrowedTableEntry {
  readonly encoding: number;
  readonly version: number;
  readonly expiresAtMs: number;
  readonly digest: number;
  readonly bytes: number;
  readonly #slab: Slab;
  readonly #generation: number;
  readonly #start: number;

  constructor(slab: Slab, start: number, end: number) {
    const { bytes } = slab;
    this.encoding = bytes[start + encodingField] ?? 0;
    this.version = readInteger(bytes, start + versionField);
    this.expiresAtMs = readInteger(bytes, start + expiryField);
    this.digest = readInt32(bytes, start + digestField);
    this.bytes = end - start - dataField;
    this.#slab = slab;
    this.#generation = slab.generation;
    this.#start = start + dataField;
  }

  view(): Uint8Array {
    return this.#slab.bytesOf(this.#generation).subarray(this.#start, this.#start + this.bytes);
  }

  valueForReply(): Uint8Array {
    return replyPool.copy(this.#slab.bytesOf(this.#generation), this.#start, this.#start + this.bytes);
  }
}

/** Packs entries. */
export const tableEntryCodec: ItemCodec<BorrowedTableEntry> = {
  sizeOf: (entry) => entry instanceof LooseTableEntry || !fitsSlab(entry.bytes) ? null : dataField + entry.bytes,
  write(entry, target, start) {
    writeInteger(target, start + versionField, entry.version);
    writeInteger(target, start + expiryField, entry.expiresAtMs);
    writeInt32(target, start + digestField, entry.digest);
    target[start + encodingField] = entry.encoding;
    target.set(entry.view(), start + dataField);
  },
  read: (slab, start, end) => new SlabEntry(slab, start, end),
};
