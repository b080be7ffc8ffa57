/**
 * Writes CBOR without copying its long byte strings, which are usually commands.
 *
 * @module
 */
import { defineThresholds } from "../hooks/thresholds.ts";
import { CborWriter } from "./cbor_writer.ts";

const thresholds = defineThresholds("chunkWriter", {
  /** Up to this size, a copy is cheaper than a chunk. */
  copiedBytes: { normal: 4 * 1024, tiny: 16 },
});

/** Whether a {@link ChunkWriter} shares these bytes. */
export function isWorthSharing(bytes: Uint8Array): boolean {
  return bytes.length > thresholds.copiedBytes;
}

/** Returns the total size of chunks. */
export function lengthOf(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((bytes, chunk) => bytes + chunk.length, 0);
}

/** Its buffer lacks the content of long byte strings, so only {@link takeChunks} returns the whole output. */
export class ChunkWriter extends CborWriter {
  /** The long byte strings, and where in the buffer they belong. */
  readonly #shared: { readonly offset: number; readonly bytes: Uint8Array }[] = [];
  #sharedBytes = 0;

  /** The size of the whole output. */
  get totalLength(): number {
    return this.length + this.#sharedBytes;
  }

  override bytes(value: Uint8Array): void {
    if (!isWorthSharing(value)) return super.bytes(value);
    this.bytesHead(value.length);
    this.#shared.push({ offset: this.length, bytes: value });
    this.#sharedBytes += value.length;
  }

  /** Drops all output. */
  override reset(): void {
    super.reset();
    this.#shared.length = 0;
    this.#sharedBytes = 0;
  }

  /**
   * Returns the output, and empties the writer. Parts of its buffer alternate with long byte strings. Those parts are
   * valid until the next write, unless `own` copies them.
   */
  takeChunks(own = (part: Uint8Array): Uint8Array => part): Uint8Array[] {
    const buffer = this.view();
    const chunks: Uint8Array[] = [];
    let start = 0;
    for (const { offset, bytes } of this.#shared) {
      chunks.push(own(buffer.subarray(start, offset)), bytes);
      start = offset;
    }
    if (start < buffer.length) chunks.push(own(start === 0 ? buffer : buffer.subarray(start)));
    this.reset();
    return chunks;
  }
}
