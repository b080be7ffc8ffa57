/**
 * Counts the memory of overwritten and deleted entries, as an upper bound of what the views of a table keep alive.
 *
 * @module
 */

/** The number of recently replaced keys that are remembered. A power of two. */
const slotCount = 4096;

/** A view keeps at most one old value of each key, so a busy key usually counts only once for each view. */
export class ReplacedBytes {
  #total = 0;
  /** The hashes of keys that were counted since the last view was taken. Null until the first view. */
  #counted: Int32Array | null = null;

  /** The bytes that were counted so far. It never decreases. */
  get total(): number {
    return this.#total;
  }

  /** Call it whenever a view is taken. */
  viewTaken(): void {
    this.#counted = this.#counted?.fill(0) ?? new Int32Array(slotCount);
  }

  /** Counts an entry that has left the table. */
  add(keyHash: number, bytes: number): void {
    const slot = keyHash & (slotCount - 1);
    if (this.#counted === null || this.#counted[slot] === (keyHash | 0)) return;
    this.#counted[slot] = keyHash;
    this.#total += bytes;
  }
}
