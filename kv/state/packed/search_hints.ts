/**
 * Remembers where keys were last found in their leaves. The records of a leaf are far apart, so each of the steps
 * of a binary search misses the processor's cache. With a right hint, the first step is the last.
 *
 * Invariant: **a hint only chooses the first step of a search.** A stale one, or that of another key, costs one more
 * step and changes no result. So nothing has to invalidate hints, and all maps of the process share one table.
 *
 * @module
 */

/** The table has 2^19 hints of two bytes, which covers the popular keys of a large store. */
const slotBits = 19;

/** Allocated when a key is first found in a packed leaf, so a small store does not pay for it. */
let positions: Uint16Array | undefined;

/** Returns the place of the hint for a key with this hash. */
export function hintSlotOf(hash: number): number {
  // Fibonacci hashing (Knuth, volume 3, section 6.4).
  return Math.imul(hash, 0x9e3779b1) >>> (32 - slotBits);
}

/** Returns the position at which to begin a search among `size` entries: the hint if it is valid, or the middle. */
export function firstProbe(slot: number, size: number): number {
  // The table holds the position plus 1, and 0 for none.
  const position = (positions?.[slot] ?? 0) - 1;
  return position >= 0 && position < size ? position : size >>> 1;
}

/** Records where a key was found. */
export function remember(slot: number, position: number): void {
  positions ??= new Uint16Array(2 ** slotBits);
  positions[slot] = position + 1;
}
