/**
 * Counts the memory of the watches at a node of a sharded store. A watch has one *part* for each shard that it spans,
 * so the number of watches says little about their cost.
 *
 * @module
 */

/** The measured heap bytes of a part, without its key. */
export const partBytes = {
  /** At the shard's server, while it waits in a watch set, or with a poll of its own. */
  inSet: 1_280,
  alone: 4_096,
  /** In the Clerk that feeds an HTTP stream. */
  inClerk: 4_224,
} as const;

/** Watches keep this share of the capacity, however large the store is. */
const minShare = 1 / 8;

/** HTTP streams stop at this share of the limit, so that the parts of an admitted stream can also wait here. */
const streamsShare = 0.9;

/** The memory that the store leaves to watches. All shards of a node and its HTTP API share it. */
export class WatchMemory {
  readonly #capacityBytes: number;
  readonly #storeBytes: () => number;
  #waitingBytes = 0;
  #streamParts = 0;

  /** `capacityBytes` is for the store and the watches together. */
  constructor(capacityBytes: number, storeBytes: () => number = () => 0) {
    this.#capacityBytes = capacityBytes;
    this.#storeBytes = storeBytes;
  }

  /** The bytes that watches may take now. */
  get limitBytes(): number {
    return Math.max(this.#capacityBytes - this.#storeBytes(), minShare * this.#capacityBytes);
  }

  /** Whether the store has grown into the memory of the HTTP streams. */
  get hasTooManyStreams(): boolean {
    return this.#streamParts * (partBytes.inClerk + partBytes.inSet) > streamsShare * this.limitBytes;
  }

  /** Counts a part that waits at this node. Returns false if it does not fit. */
  takeWaiting(bytes: number): boolean {
    const usedBytes = this.#waitingBytes + this.#streamParts * partBytes.inClerk;
    if (usedBytes + bytes > this.limitBytes) return false;
    this.#waitingBytes += bytes;
    return true;
  }

  /** Undoes {@link takeWaiting}. */
  releaseWaiting(bytes: number): void {
    this.#waitingBytes -= bytes;
  }

  /** Counts an HTTP stream. Returns false if it does not fit. */
  takeStream(parts: number): boolean {
    const allParts = this.#streamParts + parts;
    // The parts of streams that are still starting do not wait yet.
    const waitingBytes = Math.max(this.#waitingBytes + parts * partBytes.inSet, allParts * partBytes.inSet);
    if (waitingBytes + allParts * partBytes.inClerk > streamsShare * this.limitBytes) return false;
    this.#streamParts = allParts;
    return true;
  }

  /** Undoes {@link takeStream}. */
  releaseStream(parts: number): void {
    this.#streamParts -= parts;
  }
}
