/**
 * Collects an item that arrives in chunks, for one connection.
 *
 * A declared length proves nothing, so it never justifies an allocation alone. The buffer is at most twice as large as
 * the most bytes that have arrived of any one item, or 4 KiB. So a connection that sends little reserves little, and one
 * that has sent large items before gets a single allocation for each further one.
 *
 * @module
 */
import { uninitializedBytes } from "../common/encoding/kept_bytes.ts";

/** Any connection may reserve this many bytes. */
const minReservedBytes = 4096;

/** The largest buffer that a lent item has had, unless another item is using it. A larger one is not kept. */
let spare: Uint8Array | null = null;
const maxSpareBytes = 2 * 1024 * 1024;

/** The incomplete item of a connection. Between items, it holds no memory. */
export class ItemBuffer {
  /** The first {@link length} bytes are filled. Only the buffer of a lent item may be longer than that item. */
  #buffer: Uint8Array | null = null;
  #length = 0;
  /** The greatest {@link length} so far. */
  #maxLength = 0;

  /** Number of bytes that have arrived of the item. */
  get length(): number {
    return this.#length;
  }

  /**
   * Copies the next bytes of an item of `itemBytes`. Returns the item if it is complete. The caller may keep it, unless
   * it `isLent`: then it is valid until the next bytes of any lent item arrive.
   */
  append(chunk: Uint8Array, itemBytes: number, isLent = false): Uint8Array | null {
    if (isLent && this.#buffer === null) {
      this.#buffer = spare;
      spare = null;
    }
    const length = this.#length + chunk.length;
    this.#maxLength = Math.max(this.#maxLength, length);
    const buffer = this.#reserve(length, itemBytes);
    buffer.set(chunk, this.#length);
    this.#length = length;
    if (length < itemBytes) return null;
    this.clear();
    if (!isLent) return buffer;
    if (buffer.length <= maxSpareBytes && buffer.length > (spare?.length ?? 0)) spare = buffer;
    return buffer.subarray(0, length);
  }

  /** Drops the incomplete item. */
  clear(): void {
    this.#buffer = null;
    this.#length = 0;
  }

  #reserve(neededBytes: number, itemBytes: number): Uint8Array {
    const buffer = this.#buffer;
    if (buffer !== null && neededBytes <= buffer.length) return buffer;
    const allowedBytes = Math.max(2 * this.#maxLength, minReservedBytes);
    const larger = uninitializedBytes(Math.min(allowedBytes, itemBytes));
    if (buffer !== null) larger.set(buffer.subarray(0, this.#length));
    this.#buffer = larger;
    return larger;
  }
}
