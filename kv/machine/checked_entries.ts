/**
 * Stands in for the store while a snapshot is only checked. It keeps hashes instead of entries: four bytes a key,
 * outside the heap.
 *
 * @module
 */
import type { BorrowedEntry } from "../state/entry.ts";
import { StoreHash } from "../state/store_hash.ts";
import { continueHash, emptyHash } from "../values.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";

/** The entries of a snapshot, as far as its checks need them. */
export class CheckedEntries {
  readonly #hash = new StoreHash(false);
  /** For each frame, the hashes of the keys without a TTL. Only those may have a lease. */
  readonly #attachable: Int32Array[] = [];
  /** The hashes of the keys that leases name. The hash of the store does not cover those names. */
  readonly #attached = new Set<number>();

  /** Adds the entries of a frame. `expiryTimes` is null if none has a TTL. */
  add(keys: readonly string[], entries: readonly BorrowedEntry[], expiryTimes: readonly number[] | null): void {
    const keyHashes = Int32Array.from(keys, hashOf);
    entries.forEach((entry, at) => this.#hash.add(keyHashes[at] ?? 0, entry, 1));
    this.#attachable.push(expiryTimes === null ? keyHashes : keyHashes.filter((_, at) => expiryTimes[at] === 0));
  }

  /** Notes that a lease names this key. */
  attach(key: string): void {
    this.#attached.add(hashOf(key));
  }

  /** Throws a {@link ShapeError} if a lease names a key that cannot have one. */
  checkAttachments(): void {
    if (this.#attached.size === 0) return;
    for (const keyHashes of this.#attachable) {
      for (const keyHash of keyHashes) this.#attached.delete(keyHash);
    }
    if (this.#attached.size > 0) throw new ShapeError("a key that is attached to a lease is missing, or has a TTL");
  }

  /** Like `Store.hash`. */
  hash(): string {
    return this.#hash.toString();
  }
}

function hashOf(key: string): number {
  return continueHash(emptyHash, key);
}
