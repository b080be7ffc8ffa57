/**
 * Moves the values that are too long for a slab together, so that the memory between them can be used again.
 *
 * A write gives such a value a buffer of its own. Its deletion leaves a *hole* in the allocator's memory, which a value
 * of about the same size fills. Larger values do not fit, and the allocator returns no hole to the system. So once the
 * holes add up, a *sweep* copies the surviving values into *chunks*, which are larger than any value. The old buffers
 * and the holes then merge. A chunk that has lost many of its values is copied in the same way.
 *
 * Only writes need more memory, so they pay for the copies, in proportion to their size. No move shows in a result.
 *
 * @module
 */
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvLongValues", {
  /** A chunk is filled until it has this size. */
  chunkBytes: { normal: 1024 * 1024, tiny: 64 },
  /** Holes of fewer bytes start no sweep. */
  minHoleBytes: { normal: 32 * 1024 * 1024, tiny: 0 },
});

/** Holes may take this share of the values that have their own buffers, and dead values this share of a chunk. */
const maxWasteShare = 1 / 4;
/** While there is something to move, each written byte moves this many. */
const movedPerWritten = 2;
/** A value is assumed to fit into the holes of its size class. Each doubling of the size has this many classes. */
const classesPerDoubling = 8;

/** An entry with a long value. */
export interface Movable {
  readonly encoded: Uint8Array;
  /** Replaces {@link encoded} with equal bytes. The rest of their buffer belongs to others. */
  moveTo(encoded: Uint8Array): void;
}

interface Chunk {
  readonly bytes: number;
  /** The entries that the table still has. */
  readonly live: Set<Movable>;
  /** The others. A view or the watch history may still have them. */
  readonly dead: Set<Movable>;
  deadBytes: number;
}

/** The long values of one table. */
export class LongValues {
  readonly #share: number;
  /** The entries that have their own buffers, oldest first, which is roughly the order of their addresses. */
  readonly #single = new Set<Movable>();
  #singleBytes = 0;
  /** The bytes of the holes since the last sweep began, by size class, and in all. */
  readonly #holes = new Map<number, number>();
  #holeBytes = 0;
  /** The entries that the running sweep has yet to move. */
  #sweep: Iterator<Movable, undefined> | null = null;
  readonly #chunks = new WeakMap<ArrayBufferLike, Chunk>();
  /** The chunks that have live values, and too many dead ones. */
  readonly #sparse = new Set<Chunk>();
  /** The bytes that may be moved now. Negative after a move. */
  #credit = 0;

  /** `share` is the table's share of the holes that a process tolerates. */
  constructor(share = 1) {
    this.#share = share;
  }

  /** Call it when the table gains an entry. */
  add(entry: Movable): void {
    const { buffer, length } = entry.encoded;
    const chunk = this.#chunks.get(buffer);
    if (chunk === undefined) {
      this.#single.add(entry);
      this.#singleBytes += length;
      this.#changeHoles(length, -1);
    } else {
      // The value was renamed, or its deletion undone.
      chunk.dead.delete(entry);
      chunk.live.add(entry);
      this.#noteIfSparse(chunk);
    }
  }

  /** Call it when the table loses an entry. */
  remove(entry: Movable): void {
    const { buffer, length } = entry.encoded;
    const chunk = this.#chunks.get(buffer);
    if (chunk === undefined) {
      this.#removeSingle(entry);
      this.#changeHoles(length, 1);
    } else {
      chunk.live.delete(entry);
      chunk.dead.add(entry);
      chunk.deadBytes += length;
      this.#noteIfSparse(chunk);
    }
  }

  /** Call it after each write of a value, long or not. It moves as many values as that write pays for. */
  compact(writtenBytes: number): void {
    if (this.#sweep === null && this.#hasTooManyHoles()) this.#startSweep();
    if (this.#sweep === null && this.#sparse.size === 0) return;
    this.#credit += movedPerWritten * writtenBytes;
    if (this.#credit > 0) this.#credit = Math.min(this.#credit - this.#fillChunk(), thresholds.chunkBytes);
  }

  #hasTooManyHoles(): boolean {
    const bytes = this.#holeBytes;
    return bytes > maxWasteShare * this.#singleBytes && bytes > this.#share * thresholds.minHoleBytes;
  }

  #startSweep(): void {
    this.#sweep = this.#single.values().take(this.#single.size);
    this.#holes.clear();
    this.#holeBytes = 0;
  }

  #changeHoles(valueBytes: number, sign: 1 | -1): void {
    const sizeClass = Math.floor(classesPerDoubling * Math.log2(valueBytes));
    const before = this.#holes.get(sizeClass) ?? 0;
    const after = Math.max(0, before + sign * valueBytes);
    this.#holes.set(sizeClass, after);
    this.#holeBytes += after - before;
  }

  #removeSingle(entry: Movable): void {
    this.#single.delete(entry);
    this.#singleBytes -= entry.encoded.length;
  }

  #noteIfSparse(chunk: Chunk): void {
    if (chunk.live.size === 0) this.#sparse.delete(chunk);
    else if (chunk.deadBytes > maxWasteShare * chunk.bytes) this.#sparse.add(chunk);
  }

  /** Moves the next entries into a new chunk. Returns its size. */
  #fillChunk(): number {
    const live = new Set<Movable>();
    let bytes = 0;
    while (bytes < thresholds.chunkBytes) {
      const entries = this.#takeSingle() ?? this.#takeSparse();
      if (entries === null) break;
      for (const entry of entries) {
        live.add(entry);
        bytes += entry.encoded.length;
      }
    }
    const target = new Uint8Array(bytes);
    let start = 0;
    for (const entry of live) {
      const end = start + entry.encoded.length;
      target.set(entry.encoded, start);
      entry.moveTo(target.subarray(start, end));
      start = end;
    }
    this.#chunks.set(target.buffer, { bytes, live, dead: new Set(), deadBytes: 0 });
    return bytes;
  }

  #takeSingle(): Iterable<Movable> | null {
    const entry = this.#sweep?.next().value;
    if (entry === undefined) {
      this.#sweep = null;
      return null;
    }
    this.#removeSingle(entry);
    return [entry];
  }

  #takeSparse(): Iterable<Movable> | null {
    const [chunk] = this.#sparse;
    if (chunk === undefined) return null;
    this.#sparse.delete(chunk);
    // Otherwise a view with one dead value would keep the whole chunk, and count only that value.
    for (const entry of chunk.dead) entry.moveTo(entry.encoded.slice());
    return chunk.live;
  }
}
