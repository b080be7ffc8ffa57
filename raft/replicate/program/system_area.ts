/**
 * The *system area*: the records that `replicate()` keeps beside the application's state. They hold the state's schema
 * version, the pending timers and effects, and the idempotency keys.
 *
 * - The area is replicated like the state. One log entry holds both a command's writes to the area and its changes to
 *   the state, so they commit atomically. The area is part of snapshots, backups and digests.
 * - It is invisible to reads, `follow()` and `connect()`, and does not count towards the state's limit on entries.
 * - It is written only from cluster version 7 on. An empty area adds nothing to a log entry, a snapshot or a digest. So
 *   as long as the area is empty, a program stores the same bytes as under earlier releases.
 *
 * ```text
 * changes  = 23, bytes(key, value | null, …), the state's changes     null deletes; see `changes.ts` for the other
 * codes snapshot = 0xff, frames of [key, value, …], the end frame, the state's snapshot
 * ```
 *
 * @module
 */
import { CborError, type CborValue } from "../../common/encoding/cbor.ts";
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { endFrame, frameOf, FrameReader } from "../../common/encoding/snapshot_frames.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { idempotencyTables } from "../../rsm/service/idempotency.ts";
import { Records } from "../../rsm/service/records.ts";
import { bytesOfText, textOfBytes } from "../state/codec.ts";

/** The first character of a key selects its table; see `Records`. */
export const tables = {
  /** Counters, by name. */
  numbers: "n",
  /**
   * Top-level fields that exist in the initial state (the option `state`) but were deleted by a command; see
   * `program.ts`.
   */
  deletedFields: "d",
  /** Jobs by slot; see `job_record.ts`. */
  timers: "t",
  effects: "e",
  failed: "f",
  /**
   * The slots of jobs: by key, by name in `every`, of the one migration, and by the first slot of a job that has moved.
   */
  timerKeys: "k",
  recurring: "r",
  migration: "g",
  moved: "m",
  ...idempotencyTables,
} as const;

/** One of {@link tables}. */
export type Table = typeof tables[keyof typeof tables];

/** A key and its new value; null deletes the record. */
export type SystemWrite = readonly [key: string, value: string | null];

const writesCode = 23;
/**
 * The first byte of a snapshot that has a system area. Other snapshots cannot start with this byte: they start with the
 * length of a frame, and the first byte of that length is 0 or 1.
 */
const snapshotMark = 0xff;

const thresholds = defineThresholds("systemArea", {
  /** Size at which a frame of a snapshot ends, in bytes. */
  frameBytes: { normal: 64 * 1024, tiny: 1 },
});

/** The records of the area. */
export class SystemArea extends Records<Table> {
  /** The writes since the last {@link flush}; null unless this area comes from {@link speculativeCopy}. */
  #writes: Map<string, string | null> | null = null;
  #bufferedBytes = 0;

  /** An upper bound of the bytes that {@link flush} will add. */
  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  override write(key: string, value: string | null): void {
    super.write(key, value);
    if (this.#writes === null) return;
    this.#writes.set(key, value);
    this.#bufferedBytes += 3 * key.length + (value?.length ?? 0) + 8;
  }

  /** Returns a counter; 0 if it was never set. */
  number(name: string): number {
    return Number(this.get(tables.numbers + name) ?? 0);
  }

  setNumber(name: string, value: number): void {
    this.write(tables.numbers + name, value === 0 ? null : String(value));
  }

  /** Returns an area with only the small tables that describe the state's version. */
  outline(): SystemArea {
    const outline = new SystemArea();
    for (const table of [tables.numbers, tables.deletedFields, tables.migration]) {
      for (const [key, value] of this.records(table)) outline.write(key, value);
    }
    return outline;
  }

  /** Returns a copy for the leader's speculative execution. The copy also buffers its writes for {@link flush}. */
  speculativeCopy(): SystemArea {
    const copy = new SystemArea();
    copy.copyFrom(this);
    copy.#writes = new Map();
    return copy;
  }

  /**
   * Inserts the buffered writes at the start of `changes`. {@link splitChanges} can then find them without parsing the
   * state's changes.
   */
  flush(changes: CborWriter): void {
    if (this.#writes === null || this.#writes.size === 0) return;
    scratch.reset();
    for (const [key, value] of this.#writes) writeRecord(scratch, key, value);
    const ofState = changes.view().slice();
    changes.reset();
    changes.integer(writesCode);
    changes.bytes(scratch.view());
    changes.raw(ofState);
    this.#writes.clear();
    this.#bufferedBytes = 0;
  }

  /** Returns a snapshot of the area as it is now, followed by the slices of the state. */
  slicesBefore(state: Iterable<Uint8Array>): Iterable<Uint8Array> {
    return this.size === 0 ? state : slicesOf(this.view().range(), state);
  }
}

/** Shared, because every use is synchronous. */
const scratch = new CborWriter();

function writeRecord(to: CborWriter, key: string, value: string | null): void {
  to.text(key);
  if (value === null) to.null();
  else to.bytes(bytesOfText(value));
}

function* slicesOf(
  records: Iterable<readonly [string, string]>,
  state: Iterable<Uint8Array>,
): IterableIterator<Uint8Array> {
  const writer = new CborWriter();
  let batch: (readonly [string, string])[] = [];
  let bytes = 0;
  const frame = (): Uint8Array =>
    frameOf(writer, () => {
      writer.array(2 * batch.length);
      for (const [key, value] of batch) writeRecord(writer, key, value);
    });
  yield Uint8Array.of(snapshotMark);
  for (const record of records) {
    batch.push(record);
    bytes += record[0].length + record[1].length + 8;
    if (bytes < thresholds.frameBytes) continue;
    yield frame();
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield frame();
  yield endFrame;
  yield* state;
}

/** Whether the changes of an entry start with writes to the system area. */
export function hasSystemWrites(changes: Uint8Array): boolean {
  return changes[0] === writesCode;
}

/**
 * Splits an entry's changes into the writes to the system area and the changes to the state. Requires
 * {@link hasSystemWrites} to be true. Returns null if the changes are malformed.
 */
export function splitChanges(changes: Uint8Array): { writes: SystemWrite[]; ofState: Uint8Array } | null {
  try {
    const outer = new CborReader(changes, 1);
    const bytes = outer.bytes();
    const reader = new CborReader(bytes);
    const writes: SystemWrite[] = [];
    while (reader.offset < bytes.length) {
      writes.push([reader.text(), reader.skipNull() ? null : textOfBytes(reader.bytes())]);
    }
    return { writes, ofState: changes.subarray(outer.offset) };
  } catch {
    return null;
  }
}

/** Restores the system area from a snapshot, and passes on the bytes of the state. */
export class SystemAreaReader {
  /** The records read so far. */
  readonly area: SystemArea = new SystemArea();
  readonly #onState: (bytes: Uint8Array) => void;
  /** Undefined before the first byte, and null if the snapshot has no system area. */
  #frames: FrameReader | null | undefined;
  #hasState = false;

  constructor(onState: (bytes: Uint8Array) => void) {
    this.#onState = (bytes) => {
      this.#hasState = true;
      onState(bytes);
    };
  }

  /** Consumes the next bytes, which may be split anywhere. */
  push(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    if (this.#frames === undefined && bytes[0] === snapshotMark) {
      this.#frames = new FrameReader((item) => this.#take(item), this.#onState);
      return this.#frames.push(bytes.subarray(1));
    }
    this.#frames ??= null;
    if (this.#frames === null) this.#onState(bytes);
    else this.#frames.push(bytes);
  }

  /** Throws if the snapshot had a system area but no state after it. */
  end(): void {
    if (this.#frames && !this.#hasState) throw new CborError("Cannot decode the state: the snapshot is incomplete");
  }

  #take(item: CborValue): void {
    const fields = Array.isArray(item) ? item : [null];
    for (let at = 0; at < fields.length; at += 2) {
      const key = fields[at];
      const value = fields[at + 1];
      if (typeof key !== "string" || !(value instanceof Uint8Array)) {
        throw new CborError("Cannot decode the state: a record of the system area must have a key and a value");
      }
      this.area.write(key, textOfBytes(value));
    }
  }
}
