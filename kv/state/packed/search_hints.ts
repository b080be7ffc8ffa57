/**
 * Remembers where keys were last found in their leaves. The records of a leaf are far apart, so each of the steps
 * of a binary search misses the processor's cache. A right hint saves all steps but one or two.
 *
 * Invariant: **a hint only chooses the first steps of a search.** A stale one, or that of another key, costs two more
 * steps and changes no result. So nothing has to invalidate hints, and all maps of the process share one table.
 *
 * @module
 */

/** The table has 2^19 hints of two bytes, which covers the popular keys of a large store. */
const slotBits = 19;

/** A hint holds a position. Its other bits are a *tag* from the key's hash, which rules out most hints of other keys. */
const positionBits = 10;
const positionMask = (1 << positionBits) - 1;

/** Allocated when a key is first found in a packed leaf, so a small store does not pay for it. */
let hints: Uint16Array | undefined;

// Fibonacci hashing (Knuth, volume 3, section 6.4).
const slotOf = (hash: number): number => Math.imul(hash, 0x9e3779b1) >>> (32 - slotBits);

/** Never 0, which an unused hint has. */
const tagOf = (hash: number): number => hash & 0x1f | 0x20;

/** Identifies the leaf of the last search, if that missed. The next key of a sorted run often belongs just there. */
let missedLeaf: object | null = null;
let missedAt = 0;

/** Returns where to begin the search for a key with this hash, or -1. It may be beyond the leaf's end. */
export function hintOf(hash: number, leaf: object): number {
  if (leaf === missedLeaf) return missedAt;
  const hint = hints?.[slotOf(hash)] ?? 0;
  return hint >>> positionBits === tagOf(hash) ? hint & positionMask : -1;
}

/** Records where a key is. */
export function remember(hash: number, position: number): void {
  hints ??= new Uint16Array(2 ** slotBits);
  hints[slotOf(hash)] = tagOf(hash) << positionBits | position & positionMask;
  missedLeaf = null;
}

/** Records where a key would be, for the next search only. Later insertions would make a hint in the table stale. */
export function rememberMiss(position: number, leaf: object): void {
  missedLeaf = leaf;
  missedAt = position;
}
