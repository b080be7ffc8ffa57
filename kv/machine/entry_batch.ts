/**
 * Collects the entries of a snapshot's next frame.
 *
 * @module
 */
import { KeyEncoder } from "./front_coding.ts";
import { compactEntriesFrame, entriesFrame } from "./snapshot.ts";
import type { SnapshotCheck } from "./snapshot_check.ts";
import { snapshotThresholds as thresholds } from "../limits.ts";
import { CorruptStateError } from "../state/corruption.ts";
import { type BorrowedEntry, Entry, IdEntry, writeValue } from "../state/entry.ts";
import { CborError } from "../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { endFrame } from "../../raft/common/encoding/snapshot_frames.ts";

/** Returns an extra frame before the entries with these keys and expiry times, or null for none. */
export type PreludeOf = (keys: readonly string[], times: readonly number[]) => Uint8Array | null;

/** The maximum size of what precedes a frame's entries: its length, and three heads of CBOR. */
const maxHeadBytes = 16;

/** A class and not a closure, because V8 would compile a nested generator and its caller again for each snapshot. */
export class EntryBatch {
  readonly #check: SnapshotCheck;
  /** Null unless the format is compact. */
  readonly #keyEncoder: KeyEncoder | null;
  /**
   * Each entry is encoded at once, because it is borrowed. The frame's head has their number, so it is written last, into
   * the space before them.
   */
  readonly #encoded = new CborWriter();
  readonly #head = new CborWriter(maxHeadBytes);
  #keys: string[] = [];
  #expiryTimes: number[] = [];
  #estimatedBytes = 0;
  #flushedCount = 0;

  constructor(check: SnapshotCheck, isCompact: boolean) {
    this.#check = check;
    this.#keyEncoder = isCompact ? new KeyEncoder() : null;
    this.#encoded.reset(maxHeadBytes);
  }

  get isEmpty(): boolean {
    return this.#keys.length === 0;
  }

  get isFull(): boolean {
    return this.#keys.length === thresholds.frameEntries;
  }

  /** The number of entries in all frames so far. */
  get flushedCount(): number {
    return this.#flushedCount;
  }

  /** Whether an entry belongs in this frame. A large value starts a new one, instead of joining many small values. */
  fits(key: string, entry: BorrowedEntry): boolean {
    return this.isEmpty || this.#estimatedBytes + this.#estimatedBytesOf(key, entry) <= thresholds.frameBytes;
  }

  add(key: string, entry: BorrowedEntry, expiresAtMs: number): void {
    try {
      this.#write(key, entry);
    } catch (error) {
      // The entry came from CBOR, so it has changed since.
      throw error instanceof CborError ? CorruptStateError.ofValue(key) : error;
    }
    this.#keys.push(key);
    this.#expiryTimes.push(expiresAtMs);
    this.#estimatedBytes += this.#estimatedBytesOf(key, entry);
  }

  /** Checks the values, and empties the batch. Returns its frames, which are valid until the next entry is added. */
  flush(preludeOf: PreludeOf): Uint8Array[] {
    const keys = this.#keys;
    this.#check.checkFrame(this.#encoded.view());
    const prelude = preludeOf(keys, this.#expiryTimes);
    const frame = this.#frame();
    this.#encoded.reset(maxHeadBytes);
    this.#keys = [];
    this.#expiryTimes = [];
    this.#estimatedBytes = 0;
    this.#flushedCount += keys.length;
    return prelude === null ? [frame] : [prelude, frame];
  }

  #write(key: string, entry: BorrowedEntry): void {
    const writer = this.#encoded;
    if (this.#keyEncoder === null) writer.text(key);
    else this.#keyEncoder.write(writer, key);
    writer.integer(entry.version);
    if (!(entry instanceof IdEntry)) {
      writeValue(writer, entry);
      this.#check.add(key, entry, writer.length);
    } else if (this.#keyEncoder === null) {
      writeValue(writer, entry);
      // The given entry may have cached its hashes.
      this.#check.addId(key, new IdEntry(entry.value, entry.version));
    } else {
      const { bytes, hash } = this.#keyEncoder.measureEnd(entry.value);
      writer.integer(bytes);
      this.#check.addId(key, new Entry(entry.value, entry.version, bytes, hash));
    }
  }

  /** Counts whole keys in both formats, so that a frame also takes bounded time and memory to decode. */
  #estimatedBytesOf(key: string, entry: BorrowedEntry): number {
    const hasValue = this.#keyEncoder === null || !(entry instanceof IdEntry);
    return key.length + (hasValue ? entry.bytes : 0) + 10;
  }

  /** Puts the head before the entries. */
  #frame(): Uint8Array {
    const head = this.#head;
    const isCompact = this.#keyEncoder !== null;
    head.reset();
    head.raw(endFrame);
    head.array(2);
    head.integer(isCompact ? compactEntriesFrame : entriesFrame);
    head.array((isCompact ? 4 : 3) * this.#keys.length);
    const frame = this.#encoded.view().subarray(maxHeadBytes - head.length);
    frame.set(head.view());
    new DataView(frame.buffer, frame.byteOffset).setUint32(0, frame.length - endFrame.length);
    return frame;
  }
}
