/**
 * Checks the invariants of one leaf; see `packed_map.ts`. It reads the whole leaf, so only tests call it.
 *
 * @module
 */
import { stemLengthOf } from "../../stems.ts";
import { codeSize } from "./key_code.ts";
import {
  emptyPrefix,
  prefixHeadBytes,
  prefixOf,
  prefixSize,
  readKey,
  recordSize,
  slotBytes,
  spareSize,
  usersOf,
} from "./record.ts";
import type { Slab } from "./slab.ts";

/** An entry of a leaf: a record in one of its slabs, or the index of a loose entry. */
export type Place = { readonly slab: Slab; readonly record: number } | { readonly loose: number };

/** The fields of a `PackedLeaf`. */
export interface LeafParts {
  /** By position. */
  readonly places: readonly Place[];
  readonly slab: Slab | null;
  readonly overflow: Slab | null;
  readonly slots: Uint8Array;
  readonly loose:
    | { readonly keys: readonly string[]; readonly items: readonly unknown[]; readonly count: number }
    | null;
  readonly liveBytes: number;
  readonly prefixesEnd: number;
}

/** Returns the first invariant that a leaf breaks, or null. */
export function leafProblem(leaf: LeafParts): string | null {
  const { places, slab, overflow } = leaf;
  if (slab?.bytes.length === 0 || overflow?.bytes.length === 0) return "a slab in use was freed";
  if (slab === null && overflow !== null) return "there is an overflow slab, but no slab";
  const keys = places.map((place) => keyAt(leaf, place));
  const disorder = keys.findIndex((key, at) => at > 0 && key <= (keys[at - 1] as string));
  if (disorder >= 0) return `key ${disorder} is not greater than the one before it`;
  return looseProblem(leaf) ?? recordsProblem(slab, places) ?? recordsProblem(overflow, places) ?? sizeProblem(leaf);
}

function keyAt({ loose }: LeafParts, place: Place): string {
  return "loose" in place ? loose?.keys[place.loose] ?? "" : readKey(place.slab.bytes, place.record);
}

function recordsIn(slab: Slab, places: readonly Place[]): number[] {
  return places.flatMap((place) => "slab" in place && place.slab === slab ? [place.record] : []);
}

function looseProblem({ places, loose }: LeafParts): string | null {
  const { items = [], count = 0 } = loose ?? {};
  const used = places.flatMap((place) => "loose" in place ? [place.loose] : []);
  if (used.some((index) => items[index] === undefined)) return "a slot refers to a hole among the loose entries";
  const stored = items.filter((item) => item !== undefined).length;
  return used.length === count && stored === count
    ? null
    : `of ${stored} loose entries, ${count} are counted and ${used.length} used`;
}

/** Records and prefixes lie in the used part of their slab without overlap, and each prefix includes its key's stem. */
function recordsProblem(slab: Slab | null, places: readonly Place[]): string | null {
  if (slab === null) return null;
  const { bytes, usedBytes } = slab;
  const ends = new Map([[emptyPrefix, prefixHeadBytes]]);
  for (const record of recordsIn(slab, places)) {
    const prefix = prefixOf(bytes, record);
    const key = readKey(bytes, record);
    if (prefixSize(bytes, prefix) < codeSize(key, 0, stemLengthOf(key))) return `the prefix at ${prefix} lacks a stem`;
    ends.set(prefix, prefix + prefixHeadBytes + prefixSize(bytes, prefix));
    ends.set(record, record + recordSize(bytes, record) + spareSize(bytes, record));
  }
  let previousEnd = 0;
  for (const [start, end] of [...ends].sort(([left], [right]) => left - right)) {
    if (start < previousEnd) return `the bytes at ${start} belong to two records or prefixes`;
    previousEnd = end;
  }
  return previousEnd <= usedBytes ? null : "a record ends in the free space";
}

/** The counts of users and the live size agree with the records, and the slots have their space. */
function sizeProblem({ places, slab, slots, liveBytes, prefixesEnd }: LeafParts): string | null {
  if (slab === null) return null;
  const { bytes } = slab;
  const slotsStart = slots === bytes ? slab.usedBytes : 0;
  if (slotsStart + slotBytes * places.length > slots.length) return "the slots lack space";
  let foundBytes = prefixHeadBytes + slotBytes * places.length;
  for (const [prefix, users] of Map.groupBy(recordsIn(slab, places), (record) => prefixOf(bytes, record))) {
    foundBytes += users.reduce((sum, record) => sum + recordSize(bytes, record), 0);
    if (prefix === emptyPrefix) continue;
    if (usersOf(bytes, prefix) !== users.length) return `the prefix at ${prefix} miscounts its ${users.length} users`;
    foundBytes += prefixHeadBytes + prefixSize(bytes, prefix);
  }
  // A prefix that was added since the last repack counts as waste.
  const isRight = prefixesEnd === 0 ? liveBytes <= foundBytes : liveBytes === foundBytes;
  return isRight ? null : `${liveBytes} live bytes are counted, but there are ${foundBytes}`;
}
