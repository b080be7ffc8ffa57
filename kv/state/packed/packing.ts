/**
 * Lays out entries in a new slab: how many go into a leaf, which prefixes they share, and how much space stays free.
 *
 * @module
 */
import { codeSize, writeCode } from "./key_code.ts";
import {
  addUsers,
  copyBytes,
  emptyPrefix,
  hasAsciiKey,
  itemOffset,
  maxRecordBytes,
  prefixHeadBytes,
  prefixOf,
  prefixSize,
  readKey,
  readSlot,
  recordHeadBytes,
  recordSize,
  setPrefix,
  setPrefixSize,
  setRecordSize,
  setSuffixSize,
  slotBytes,
  spareSize,
  suffixSize,
  writeSlot,
} from "./record.ts";
import type { Slab } from "./slab.ts";
import { stemLengthOf } from "../../stems.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

/** Converts between items and their bytes in a record. It need not store what it can derive from the entry's key. */
export interface ItemCodec<Item> {
  /** Returns the number of bytes that {@link write} needs, or null if the item should stay an object. */
  sizeOf(item: Item, key: string): number | null;
  write(item: Item, bytes: Uint8Array, start: number, key: string): void;
  read(slab: Slab, start: number, end: number, key: string): Item;
  /** Returns what a loose entry keeps of an item that borrows its bytes. A codec without such items omits it. */
  owned?(item: Item): Item;
}

const thresholds = defineThresholds("kvPackedMap", {
  /** Maximum number of entries in a leaf. Wider leaves mean fewer objects, but longer repacks. */
  leafSize: { normal: 512, tiny: 4 },
});

/**
 * An entry's *weight* is the size of its item, within these bounds. A leaf is full at the weight of `leafSize` light
 * entries. So many small entries share the objects of a leaf, and a repack copies few large ones.
 */
const minWeight = 32;
const maxWeight = 128;

/** A key in two parts takes longer to read. So a shorter prefix is shared only if it includes a stem. */
export const minPrefixBytes = 16;

/** The size of an item that must stay loose. */
export const unpackable = -1;

function weightOf(itemBytes: number): number {
  return itemBytes === unpackable ? maxWeight : Math.min(Math.max(itemBytes, minWeight), maxWeight);
}

function totalWeightOf(entries: readonly Pending<unknown>[]): number {
  let weight = 0;
  for (let at = 0; at < entries.length; at++) weight += (entries[at] as Pending<unknown>).weight;
  return weight;
}

/** Returns the size at which a leaf with entries like these is full. Without any, it assumes heavy ones. */
export function fullSizeOf(entries: readonly Pending<unknown>[] = [], weight: number = totalWeightOf(entries)): number {
  const meanWeight = entries.length === 0 ? maxWeight : weight / entries.length;
  return Math.max(4, Math.floor(thresholds.leafSize * minWeight / meanWeight));
}

/** Whether a leaf holds so many bytes that its full size may be out of date. */
export function isOverweight(fullSize: number, bytes: number): boolean {
  return fullSize > fullSizeOf() && bytes > 4 * thresholds.leafSize * minWeight;
}

/** Cuts entries into parts of equal weight: by default, as few as fit into leaves. */
export function partsOf<Item>(entries: readonly Pending<Item>[], count?: number): (readonly Pending<Item>[])[] {
  const total = totalWeightOf(entries);
  const share = total / (count ?? Math.ceil(entries.length / fullSizeOf(entries, total)));
  const parts: Pending<Item>[][] = [];
  let weightBefore = 0;
  let from = 0;
  for (let at = 0; at < entries.length; at++) {
    const { weight } = entries[at] as Pending<Item>;
    // An entry begins a part if its middle is beyond the shares of the earlier parts.
    if (at > from && weightBefore + weight / 2 > (parts.length + 1) * share) {
      parts.push(entries.slice(from, at));
      from = at;
    }
    weightBefore += weight;
  }
  return [...parts, entries.slice(from)];
}

/**
 * Returns the maximum of dead, spare and free bytes in a slab. Memory may exceed the quota's charge by an eighth
 * (`kv/state/memory.ts`). The charge of an index entry leaves only a few bytes more.
 */
export function allowedWaste(liveBytes: number, entryCount: number): number {
  return (liveBytes >> 3) + 4 * entryCount;
}

/** Returns the free space of a new slab: a share of the allowance. The rest is left for deletions. */
export function freeSpaceFor(liveBytes: number, entryCount: number, wastedBytes: number, share = 1 / 2): number {
  return Math.floor(share * (allowedWaste(liveBytes, entryCount) - wastedBytes));
}

/** Returns the spare bytes for a record that has grown. Being a share of its size, they amortize its moves. */
export function spareFor(recordBytes: number): number {
  return recordBytes >>> 4;
}

/** Returns the size of an entry's item, or {@link unpackable}. */
export function itemSizeOf<Item>(codec: ItemCodec<Item>, key: string, item: Item): number {
  const itemBytes = codec.sizeOf(item, key);
  if (itemBytes === null) return unpackable;
  const maxKeyBytes = maxRecordBytes - recordHeadBytes - itemBytes;
  return 3 * key.length <= maxKeyBytes || codeSize(key, 0, key.length) <= maxKeyBytes ? itemBytes : unpackable;
}

/** An entry on its way into a new slab: a record of an old one, or a key and an item. */
export class Pending<Item> {
  /** Null unless the entry is a record. */
  declare readonly source: Uint8Array | null;
  declare readonly record: number;
  declare readonly key: string;
  declare readonly item: Item | undefined;
  declare readonly itemBytes: number;
  declare readonly weight: number;
  /** Whether its new record gets spare bytes. */
  declare isGrowing: boolean;
  /** The size and the offset of its new record, once they are known. */
  size = 0;
  target = 0;

  private constructor(source: Uint8Array | null, record: number, key: string, item: Item | undefined, bytes: number) {
    this.source = source;
    this.record = record;
    this.key = key;
    this.item = item;
    this.itemBytes = bytes;
    this.weight = weightOf(bytes);
    this.isGrowing = source !== null && spareSize(source, record) > 0;
  }

  static ofRecord<Item>(source: Uint8Array, record: number): Pending<Item> {
    const itemBytes = record + recordSize(source, record) - itemOffset(source, record);
    return new Pending<Item>(source, record, "", undefined, itemBytes);
  }

  static ofItem<Item>(codec: ItemCodec<Item>, key: string, item: Item): Pending<Item> {
    return new Pending(null, 0, key, item, itemSizeOf(codec, key, item));
  }

  get spare(): number {
    return this.isGrowing ? spareFor(this.size) : 0;
  }

  readKey(): string {
    return this.source === null ? this.key : readKey(this.source, this.record);
  }
}

/** Consecutive records with the same stem, or with none. They share their longest common prefix. */
interface Group<Item> {
  /** The least string after all keys with the stem; null without a stem. */
  readonly end: string | null;
  readonly firstKey: string;
  readonly members: Pending<Item>[];
  /** The length of the prefix, in code units and in bytes. */
  prefixLength: number;
  prefixBytes: number;
}

/** The records and prefixes of a new slab. */
export class Layout<Item> {
  readonly #groups: Group<Item>[];
  /** The size of the prefixes, records and slots; 0 if there is no record. */
  readonly liveBytes: number = 0;
  readonly spareBytes: number = 0;
  /** The prefixes precede the records. */
  readonly prefixesEnd: number = prefixHeadBytes;
  readonly hasLoose: boolean;

  constructor(entries: readonly Pending<Item>[]) {
    this.#groups = groupsOf(entries);
    this.hasLoose = this.#groups.reduce((sum, { members }) => sum + members.length, 0) < entries.length;
    if (this.#groups.length === 0) return;
    let liveBytes = slotBytes * entries.length;
    let spareBytes = 0;
    for (const group of this.#groups) {
      choosePrefix(group);
      if (group.prefixBytes > 0) this.prefixesEnd += prefixHeadBytes + group.prefixBytes;
      for (const member of group.members) {
        member.size = recordHeadBytes + suffixSizeIn(group, member) + member.itemBytes;
        liveBytes += member.size;
        spareBytes += member.spare;
      }
    }
    this.liveBytes = this.prefixesEnd + liveBytes;
    this.spareBytes = spareBytes;
  }

  /** Fills an empty slab. The slots of the loose entries count them from 0. */
  write(entries: readonly Pending<Item>[], codec: ItemCodec<Item>, slab: Slab): void {
    slab.allocate(prefixHeadBytes);
    const prefixes = this.#groups.map((group) => writePrefix(group, slab));
    this.#groups.forEach((group, at) => writeRecords(group, prefixes[at] as number, codec, slab));
    slab.reserve(slotBytes * entries.length);
    let looseCount = 0;
    for (let position = 0; position < entries.length; position++) {
      const { itemBytes, target } = entries[position] as Pending<Item>;
      writeSlot(slab.bytes, position, itemBytes === unpackable ? ~looseCount++ : target);
    }
  }
}

function groupsOf<Item>(entries: readonly Pending<Item>[]): Group<Item>[] {
  const groups: Group<Item>[] = [];
  let group: Group<Item> | undefined;
  let lastSource: Uint8Array | null = null;
  let lastPrefix = 0;
  for (const entry of entries) {
    if (entry.itemBytes === unpackable) continue;
    const { source } = entry;
    const prefix = source === null ? 0 : prefixOf(source, entry.record);
    // A prefix includes the stem, so few keys have to be read.
    if (source === null || source !== lastSource || prefix !== lastPrefix) {
      const key = entry.readKey();
      if (group === undefined || !continuesGroup(key, group)) {
        group = { end: endOfStem(key), firstKey: key, members: [], prefixLength: 0, prefixBytes: 0 };
        groups.push(group);
      }
    }
    group?.members.push(entry);
    lastSource = source;
    lastPrefix = prefix;
  }
  return groups;
}

function endOfStem(key: string): string | null {
  const length = stemLengthOf(key);
  // A stem ends with "/", and "0" is the next character.
  return length === 0 ? null : `${key.slice(0, length - 1)}0`;
}

/** Whether a key belongs to the group of its predecessor. A comparison is much faster than `startsWith`. */
function continuesGroup(key: string, { end }: Group<unknown>): boolean {
  return end === null ? stemLengthOf(key) === 0 : key < end;
}

function choosePrefix<Item>(group: Group<Item>): void {
  const { firstKey, members } = group;
  const lastKey = (members.at(-1) as Pending<Item>).readKey();
  let length = group.end?.length ?? 0;
  while (length < firstKey.length && firstKey.charCodeAt(length) === lastKey.charCodeAt(length)) length++;
  const size = codeSize(firstKey, 0, length);
  if (group.end === null && size < minPrefixBytes) return;
  group.prefixLength = length;
  group.prefixBytes = size;
}

function suffixSizeIn<Item>(group: Group<Item>, { source, record, key }: Pending<Item>): number {
  if (source === null) return codeSize(key, group.prefixLength, key.length);
  return prefixSize(source, prefixOf(source, record)) + suffixSize(source, record) - group.prefixBytes;
}

/** Returns its offset. */
function writePrefix({ firstKey, members, prefixLength, prefixBytes }: Group<unknown>, slab: Slab): number {
  const { bytes } = slab;
  const prefix = prefixBytes === 0 ? emptyPrefix : slab.allocate(prefixHeadBytes + prefixBytes);
  setPrefixSize(bytes, prefix, prefixBytes);
  addUsers(bytes, prefix, members.length);
  writeCode(firstKey, 0, prefixLength, bytes, prefix + prefixHeadBytes);
  return prefix;
}

function writeRecords<Item>(group: Group<Item>, prefix: number, codec: ItemCodec<Item>, slab: Slab): void {
  const { members, prefixLength, prefixBytes } = group;
  const { bytes } = slab;
  for (const member of members) member.target = slab.allocate(member.size + member.spare);
  copyUnchanged(members, bytes);
  for (const member of members) {
    const { source, key, size, target } = member;
    const suffixBytes = size - recordHeadBytes - member.itemBytes;
    if (source === null) {
      setSuffixSize(bytes, target, suffixBytes, prefixBytes + suffixBytes === key.length);
      const itemStart = writeCode(key, prefixLength, key.length, bytes, target + recordHeadBytes);
      codec.write(member.item as Item, bytes, itemStart, key);
    } else if (!keepsSuffix(member)) {
      setSuffixSize(bytes, target, suffixBytes, hasAsciiKey(source, member.record));
      copyWithNewSuffix(source, member, bytes);
    }
    setRecordSize(bytes, target, size, member.spare);
    setPrefix(bytes, target, prefix);
  }
}

function keepsSuffix({ source, record, size }: Pending<unknown>): boolean {
  return source !== null && recordSize(source, record) === size;
}

/** Copies the records that keep their suffix. Those that stay at the same distance take one call. */
function copyUnchanged(members: readonly Pending<unknown>[], bytes: Uint8Array): void {
  for (let at = 0; at < members.length;) {
    const first = members[at++] as Pending<unknown>;
    if (!keepsSuffix(first)) continue;
    let last = first;
    for (; at < members.length; at++) {
      const next = members[at] as Pending<unknown>;
      const isInStep = next.source === first.source && next.record - first.record === next.target - first.target;
      if (!isInStep || !keepsSuffix(next)) break;
      last = next;
    }
    copyBytes(first.source as Uint8Array, first.record, last.target + last.size - first.target, bytes, first.target);
  }
}

/** Copies the suffix and the item of a record whose suffix gains the end of its old prefix, or loses its start. */
function copyWithNewSuffix(source: Uint8Array, { record, size, target }: Pending<unknown>, bytes: Uint8Array): void {
  const oldSize = recordSize(source, record);
  const keptBytes = Math.min(size, oldSize) - recordHeadBytes;
  copyBytes(source, record + oldSize - keptBytes, keptBytes, bytes, target + size - keptBytes);
  if (size < oldSize) return;
  const prefix = prefixOf(source, record);
  const prefixEnd = prefix + prefixHeadBytes + prefixSize(source, prefix);
  copyBytes(source, prefixEnd - (size - oldSize), size - oldSize, bytes, target + recordHeadBytes);
}

/** Fills an empty slab with the prefixes, slots and live records of `source`, which must not be read again. */
export function copyLive(source: Uint8Array, prefixesEnd: number, slotCount: number, slab: Slab): void {
  const { bytes } = slab;
  // Adjacent records take one call. These bytes of the source are yet to be copied.
  let start = 0;
  let end = prefixesEnd;
  for (let position = 0; position < slotCount; position++) {
    const slot = readSlot(source, position);
    if (slot < 0) {
      writeSlot(bytes, position, slot);
      continue;
    }
    if (slot !== end) {
      copyBytes(source, start, end - start, bytes, slab.allocate(end - start));
      start = slot;
    }
    const size = recordSize(source, slot);
    setRecordSize(source, slot, size, 0);
    writeSlot(bytes, position, slab.usedBytes + slot - start);
    end = slot + size;
  }
  copyBytes(source, start, end - start, bytes, slab.allocate(end - start));
  slab.reserve(slotBytes * slotCount);
}
