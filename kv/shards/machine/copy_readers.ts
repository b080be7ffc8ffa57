/**
 * Encodes the copy of a reassigned shard in chunks, for its new owner.
 *
 * @module
 */
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import type { CopyChunk } from "../commands.ts";
import type { FrozenCopy } from "./state.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

/** Limits for reading copies. */
export const copyThresholds: Readonly<Record<"chunkBytes" | "maxReaders", number>> = defineThresholds("shardCopies", {
  /** Default size of a chunk in bytes. It is far below the maximum size of a command. */
  chunkBytes: { normal: 512 * 1024, tiny: 64 },
  /** Maximum number of open readers. Above this limit, the least recently used reader is evicted. */
  maxReaders: { normal: 32, tiny: 1 },
});

/**
 * Reads the copies of reassigned shards, chunk by chunk. A copy never changes, so a reader can restart at any time and
 * gets the same bytes. Sequential reads reuse the reader, so no work is repeated.
 */
export class CopyReaders {
  readonly #chunkBytes: number;
  readonly #readers = new Map<FrozenCopy, CopyReader>();

  /** `chunkBytes` is the size of every chunk of a copy except the last. */
  constructor(chunkBytes: number) {
    this.#chunkBytes = chunkBytes;
  }

  /** Returns the chunk at `offset`; null if the copy is shorter. */
  read(copy: FrozenCopy, offset: number): CopyChunk | null {
    let reader = this.#readers.get(copy);
    if (reader === undefined || !reader.reaches(offset)) reader = new CopyReader(copy, this.#chunkBytes);
    this.#readers.delete(copy);
    this.#readers.set(copy, reader);
    const [oldest] = this.#readers.keys();
    if (oldest !== undefined && this.#readers.size > copyThresholds.maxReaders) this.#readers.delete(oldest);
    const chunk = reader.read(offset);
    // After the last chunk there is usually no further request.
    if (chunk === null || chunk.isLast) this.#readers.delete(copy);
    return chunk;
  }
}

class CopyReader {
  readonly #copy: FrozenCopy;
  readonly #chunkBytes: number;
  readonly #slices: Iterator<Uint8Array>;
  /** Bytes that have been encoded but not returned yet. */
  #buffered: Uint8Array = new Uint8Array(0);
  #offset = 0;
  /** The most recently returned chunk. It is kept in case the reply is lost and the chunk is requested again. */
  #latest: CopyChunk | null = null;

  constructor(copy: FrozenCopy, chunkBytes: number) {
    this.#copy = copy;
    this.#chunkBytes = chunkBytes;
    this.#slices = copy.hosted.slices()[Symbol.iterator]();
  }

  /** Returns whether the chunk at `offset` can be read without starting again. */
  reaches(offset: number): boolean {
    return offset >= this.#offset || offset === this.#latest?.offset;
  }

  read(offset: number): CopyChunk | null {
    if (this.#latest?.offset === offset) return this.#latest;
    while (this.#offset < offset) {
      const passed = this.#take(Math.min(this.#chunkBytes, offset - this.#offset));
      if (passed.length === 0) return null;
    }
    const { shard, frozenAt } = this.#copy;
    const bytes = this.#take(this.#chunkBytes);
    this.#fill(1);
    this.#latest = { shard, frozenAt, offset, bytes, isLast: this.#buffered.length === 0 };
    return this.#latest;
  }

  #take(maxBytes: number): Uint8Array {
    this.#fill(maxBytes);
    const taken = this.#buffered.slice(0, maxBytes);
    this.#buffered = this.#buffered.subarray(taken.length);
    this.#offset += taken.length;
    return taken;
  }

  /** Encodes until `wanted` bytes are buffered or the copy ends. */
  #fill(wanted: number): void {
    if (this.#buffered.length >= wanted) return;
    const bytes = new CborWriter();
    bytes.raw(this.#buffered);
    while (bytes.length < wanted) {
      const next = this.#slices.next();
      if (next.done === true) break;
      bytes.raw(next.value);
    }
    this.#buffered = bytes.view();
  }
}
