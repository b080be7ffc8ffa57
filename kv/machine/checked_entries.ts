/**
 * Stands in for the store while a snapshot is only checked. It keeps hashes instead of entries: four bytes a key,
 * outside the heap.
 *
 * @module
 */
import type { BorrowedEntry } from "../state/entry.ts";
import type { MeasuredKey } from "../state/key_charges.ts";
import type { StoreHash } from "../state/store_hash.ts";
import { continueHash, emptyHash } from "../values.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";

/** The entries of a snapshot, as far as its checks need them. */
export class CheckedEntries {
  readonly #hash: StoreHash;
  /** For each frame, the hashes of the keys without a TTL. Only those may have a lease. */
  readonly #attachable: Int32Array[] = [];
  /** Where the search for the next attached key begins. */
  #frame = 0;
  #position = 0;

  /** `hash` is that of an empty store of the snapshot's format. */
  constructor(hash: StoreHash) {
    this.#hash = hash;
  }

  /** Adds the entries of a frame. `expiryTimes` is null if none has a TTL. */
  add(keys: readonly MeasuredKey[], entries: readonly BorrowedEntry[], expiryTimes: readonly number[] | null): void {
    const keyHashes = new Int32Array(keys.map(({ hash }) => hash));
    entries.forEach((entry, at) => this.#hash.add(keyHashes[at] ?? 0, entry, 1));
    this.#attachable.push(expiryTimes === null ? keyHashes : keyHashes.filter((_, at) => expiryTimes[at] === 0));
  }

  /**
   * Throws a {@link ShapeError} unless a key can have a lease. Call it after all entries were added, with ascending keys.
   * The hash of the store does not cover the keys that leases name.
   */
  attach(key: string): void {
    const keyHash = continueHash(emptyHash, key);
    for (; this.#frame < this.#attachable.length; this.#frame++) {
      this.#position = 1 + (this.#attachable[this.#frame]?.indexOf(keyHash, this.#position) ?? -1);
      if (this.#position > 0) return;
    }
    throw new ShapeError("a key that is attached to a lease is missing, or has a TTL");
  }

  /** Like `Store.hash`. */
  hash(): string {
    return this.#hash.toString();
  }
}
