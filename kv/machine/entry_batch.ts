/**
 * Collects the entries of a snapshot's next frame.
 *
 * @module
 */
import { entriesFrame } from "./snapshot.ts";
import type { SnapshotCheck } from "./snapshot_check.ts";
import { snapshotThresholds as thresholds } from "../limits.ts";
import { CorruptStateError } from "../state/corruption.ts";
import { type BorrowedEntry, writeValue } from "../state/entry.ts";
import { CborError } from "../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { transientFrameOf } from "../../raft/common/encoding/snapshot_frames.ts";

/** Returns an extra frame before the entries with these keys and expiry times, or null for none. */
export type PreludeOf = (keys: readonly string[], times: readonly number[]) => Uint8Array | null;

/** A class and not a closure, because V8 would compile a nested generator and its caller again for each snapshot. */
export class EntryBatch {
  readonly #check: SnapshotCheck;
  /** Each entry is encoded at once, because it is borrowed. The frame's head comes later, because it has their number. */
  readonly #encoded = new CborWriter();
  #keys: string[] = [];
  #expiryTimes: number[] = [];
  #estimatedBytes = 0;
  #flushedCount = 0;

  constructor(check: SnapshotCheck) {
    this.#check = check;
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
    return this.isEmpty || this.#estimatedBytes + estimatedBytesOf(key, entry) <= thresholds.frameBytes;
  }

  add(key: string, entry: BorrowedEntry, expiresAtMs: number): void {
    writeEntry(this.#encoded, key, entry);
    this.#check.add(key, entry, this.#encoded.length);
    this.#keys.push(key);
    this.#expiryTimes.push(expiresAtMs);
    this.#estimatedBytes += estimatedBytesOf(key, entry);
  }

  /** Checks the values, and empties the batch. Returns its frames, which are valid until `writer` is used again. */
  flush(writer: CborWriter, preludeOf: PreludeOf): Uint8Array[] {
    const keys = this.#keys;
    const encoded = this.#encoded.view();
    this.#check.checkFrame(encoded, keys);
    const prelude = preludeOf(keys, this.#expiryTimes);
    const frames = prelude === null ? [] : [prelude];
    frames.push(transientFrameOf(writer, () => {
      writer.array(2);
      writer.integer(entriesFrame);
      writer.array(3 * keys.length);
      writer.raw(encoded);
    }));
    this.#encoded.reset();
    this.#keys = [];
    this.#expiryTimes = [];
    this.#estimatedBytes = 0;
    this.#flushedCount += keys.length;
    return frames;
  }
}

function estimatedBytesOf(key: string, entry: BorrowedEntry): number {
  return key.length + entry.bytes + 10;
}

function writeEntry(writer: CborWriter, key: string, entry: BorrowedEntry): void {
  try {
    writer.text(key);
    writer.integer(entry.version);
    writeValue(writer, entry);
  } catch (error) {
    // The entry came from CBOR, so it has changed since.
    throw error instanceof CborError ? CorruptStateError.ofValue(key) : error;
  }
}
