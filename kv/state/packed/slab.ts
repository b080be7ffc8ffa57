/**
 * The buffer of a leaf, and who may still read it. `packed_map.ts` has the invariants.
 *
 * @module
 */

/** The views of a map, which are numbered from 1. */
export interface Views {
  /** The number of views that were ever taken. */
  readonly viewCount: number;
  /** The newest single pass over all entries, or 0. */
  readonly lastFullPass: number;
}

/** The leaf that writes to a slab. */
interface Writer {
  repackIfDue(): void;
}

/** The space for the records of a leaf. Copies of the leaf share it. */
export class Slab {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly #views: Views;
  /** Null once the map has replaced the slab. */
  #writer: Writer | null;
  /** Where the spare space starts. */
  #usedBytes = 0;
  #generation = 0;
  /** The number of views that cannot read the slab: they are older than its leaf, or have released it. */
  #settledViews: number;
  /** The newest full pass that is older than the slab, or has released it. */
  #settledPass: number;
  /** The number of views when the map replaced the slab, or -1. Later views cannot reach it. */
  #finalViewCount = -1;

  /** `olderViews` is the number of views that were taken before `writer` was created. */
  constructor(capacity: number, writer: Writer, views: Views, olderViews: number) {
    this.bytes = new Uint8Array(capacity);
    this.#writer = writer;
    this.#views = views;
    this.#settledViews = olderViews;
    this.#settledPass = views.lastFullPass;
  }

  /** Changes whenever records are overwritten or freed, so that a borrowed item can detect that it is stale. */
  get generation(): number {
    return this.#generation;
  }

  /** Whether the newest full pass has yet to release the slab. */
  get awaitsPass(): boolean {
    return this.#settledPass < this.#views.lastFullPass;
  }

  /** Takes bytes from the spare space. Returns their offset, or -1 if there are too few. */
  allocate(size: number): number {
    const offset = this.#usedBytes;
    if (offset + size > this.bytes.length) return -1;
    this.#usedBytes += size;
    return offset;
  }

  /** Returns false if a view may read the slab. Otherwise, the caller may now overwrite a record. */
  beginOverwrite(): boolean {
    if (this.#settledViews !== this.#views.viewCount) return false;
    this.#generation++;
    return true;
  }

  /** Called when the writer was copied. */
  handOver(writer: Writer): void {
    this.#writer = writer;
  }

  /** Called when the map has replaced the slab. */
  retire(): void {
    this.#writer = null;
    this.#finalViewCount = this.#views.viewCount;
    this.#freeIfUnreachable();
  }

  /** Called at most once for each view, when it will not read the slab again. */
  release(view: number): void {
    this.#settledViews++;
    if (view === this.#views.lastFullPass) this.#settledPass = view;
    if (this.#writer === null) this.#freeIfUnreachable();
    else this.#writer.repackIfDue();
  }

  #freeIfUnreachable(): void {
    if (this.#settledViews !== this.#finalViewCount) return;
    this.#generation++;
    // Detaching frees the memory now. As garbage, it would wait for a major collection, and also provoke one.
    this.bytes.buffer.transfer(0);
  }
}
