/**
 * The snapshot format of the client sessions, which deduplicate retried commands.
 *
 * A snapshot consists of a sequence of frames (`raft/common/encoding/snapshot_frames.ts`), followed by the snapshot of the
 * inner machine (the state machine that executes the commands):
 *
 * | frame | item |
 * |---|---|
 * | first, exactly one | `["balsa-sessions", 1, sequence, clusterTimeMs, number of sessions]`. If there are tokens: `["balsa-sessions", 2, …, [token, …]]`. After a speculative entry (`replicate/speculation/changes_entry.ts`): `["balsa-sessions", 3, …, [token, …], id of that entry]`. In a backup that was just restored: the same, with 4 |
 * | sessions, any number | `[id, lastActiveMs, lowestSerial, count, (serial, result) × count, id, …]`. The least recently used session comes first. A session may span frames. |
 *
 * Each result is stored as a byte string that holds its encoding. The byte string is empty if the command was executed
 * but its result was lost, for example because the result could not be encoded.
 *
 * @module
 */
import { decodeCbor } from "../../common/encoding/cbor.ts";
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import type { CborValue } from "../../common/encoding/cbor_value.ts";
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import { integerFrom, maxCounter, ShapeError } from "../../common/encoding/fields.ts";
import { fromValue, integer, optional, struct, text, unsigned } from "../../common/encoding/layout.ts";
import type { Shape } from "../../common/encoding/shape.ts";
import { encodeFrame, endFrame, frameOf, FrameReader } from "../../common/encoding/snapshot_frames.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { type FrozenSessions, maxOutstanding, type SessionTable } from "./session_table.ts";
import { tokensLayout, TokenTable } from "./tokens.ts";

const magic = "balsa-sessions";
const formatVersion = 1;
/** The format version that includes access tokens. A node that does not support tokens must refuse this format. */
const tokensVersion = 2;
/** The format that includes the id of the last speculative entry. It requires cluster version 4. */
const changesFormat = 3;
/** Like {@link changesFormat}, and marks the first snapshot of a restored cluster. Its version is at least 13. */
const backupFormat = 4;

const thresholds = defineThresholds("sessionSnapshot", {
  /**
   * Once a session frame reaches this size in bytes, a new frame is started. A frame is one CBOR value, and the number
   * of items in a value is limited.
   */
  frameBytes: { normal: 32 * 1024, tiny: 8 },
});

const headLayout = struct(
  {
    magic: text,
    version: unsigned,
    sequence: integer("the sequence number"),
    clusterTimeMs: unsigned,
    count: integer("the number of sessions"),
    tokens: optional(tokensLayout),
    lastId: optional(unsigned, 0),
  },
  { isExtensible: true },
);

/** Returns the first frame of a snapshot. */
export function headFrame(head: SnapshotHead): Uint8Array {
  const version = formatOf(head);
  const tokens = version === formatVersion ? undefined : head.tokens.tokens;
  return encodeFrame(new CborWriter(), headLayout, { ...head, magic, version, tokens });
}

/** Returns the oldest format that can hold the state, so that earlier releases can read the snapshot if possible. */
function formatOf({ isBackup, lastId, tokens }: SnapshotHead): number {
  if (isBackup) return backupFormat;
  if (lastId > 0) return changesFormat;
  return tokens.size > 0 ? tokensVersion : formatVersion;
}

/** Returns the inner machine's part of a snapshot. */
export async function* innerSlices(slices: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const inner: Uint8Array[] = [];
  const frames = new FrameReader(() => {}, (bytes) => void inner.push(bytes));
  for await (const slice of slices) {
    frames.push(slice);
    yield* inner.splice(0);
  }
}

/** Marks a snapshot as a restored backup, and replaces its sequence number with `next(sequence)`. */
export async function* asRestoredBackup(
  slices: AsyncIterable<Uint8Array>,
  next: (sequence: number) => number,
): AsyncGenerator<Uint8Array> {
  const begin = new CborWriter();
  let isChanged = false;
  for await (const slice of slices) {
    if (isChanged) {
      yield slice;
      continue;
    }
    begin.raw(slice);
    const bytes = begin.view();
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    const end = endFrame.length + (bytes.length < endFrame.length ? Infinity : view.getUint32(0));
    if (bytes.length < end) continue;
    const item = decodeCbor(bytes.subarray(endFrame.length, end));
    const head = headFrom(Array.isArray(item) ? item : []);
    const sequence = integerFrom(next(head.sequence), 0, maxCounter, "the sequence number");
    yield headFrame({ ...head, sequence, isBackup: true });
    yield bytes.slice(end);
    isChanged = true;
  }
  if (!isChanged) throw new ShapeError("the snapshot is truncated");
}

/** Yields the frames with the sessions. */
export function* sessionFrames<Result>(
  { numbers, results }: FrozenSessions<Result | null>,
  shape: Shape<Result>,
): IterableIterator<Uint8Array> {
  const { frameBytes } = thresholds;
  const frame = new CborWriter(2 * frameBytes);
  const fields = new CborWriter(2 * frameBytes);
  const one = new CborWriter();
  let count = 0;
  const flush = (): Uint8Array => {
    const slice = frameOf(frame, () => {
      frame.array(count);
      frame.raw(fields.view());
    });
    fields.reset();
    count = 0;
    return slice;
  };
  let next = 0;
  for (let at = 0; at < numbers.length;) {
    const serials = at + 4;
    const end = serials + (numbers[at + 3] ?? 0);
    for (; at < end; at++) {
      fields.integer(numbers[at] ?? 0);
      count++;
      if (at < serials) continue;
      fields.bytes(encodeResult(results[next++] ?? null, shape, one));
      count++;
      if (fields.length >= frameBytes) yield flush();
    }
    if (fields.length >= frameBytes) yield flush();
  }
  if (count > 0) yield flush();
}

/**
 * Encodes a result. If encoding fails, returns an empty array. The client's request has already failed in that case,
 * but the result stays in the session. If this function threw, every later snapshot would fail, too.
 */
function encodeResult<Result>(result: Result | null, shape: Shape<Result>, writer: CborWriter): Uint8Array {
  writer.reset();
  try {
    if (result !== null) shape.write(writer, result);
  } catch {
    writer.reset();
  }
  return writer.view();
}

/** Decodes a stored result. Returns null for an empty byte string, which stands for a lost result. */
export function decodeResult<Result>(field: CborValue, shape: Shape<Result>): Result | null {
  if (!(field instanceof Uint8Array)) throw new ShapeError("a result must be a byte string");
  if (field.length === 0) return null;
  const reader = new CborReader(field.slice());
  const result = shape.read(reader);
  reader.end();
  return result;
}

/** The first frame of a snapshot. */
export interface SnapshotHead {
  readonly sequence: number;
  readonly clusterTimeMs: number;
  /** The number of sessions. */
  readonly count: number;
  readonly tokens: TokenTable;
  /** The id of the last speculative entry; 0 for none. */
  readonly lastId: number;
  /** Whether a restore has made this snapshot from a backup. */
  readonly isBackup?: boolean;
}

/** Decodes the first frame. Throws a {@link ShapeError}. */
export function headFrom(fields: readonly CborValue[]): SnapshotHead {
  const [found, version] = fields;
  const isKnownFormat = [formatVersion, tokensVersion, changesFormat, backupFormat].some((known) => known === version);
  if (found !== magic || !isKnownFormat) {
    throw new ShapeError("this is not a snapshot of a served machine, or it is from another version of Balsa");
  }
  const { sequence, clusterTimeMs, count, tokens, lastId } = fromValue(headLayout, fields);
  return { sequence, clusterTimeMs, count, tokens: new TokenTable(tokens), lastId, isBackup: version === backupFormat };
}

/** Builds a session table from the session frames of a snapshot. Both methods throw on invalid data. */
export interface SessionsReader<Result> {
  /** Consumes the fields of one frame. */
  push(fields: readonly CborValue[]): void;
  /** Returns the table. Call it after the last frame. */
  finish(): SessionTable<Result | null>;
}

/** Names and ranges of a session's first four fields. */
const sessionFields = [
  ["a session's id", 1, maxCounter],
  ["lastActiveMs", 0, Number.MAX_SAFE_INTEGER],
  ["the lowest serial", 1, maxCounter],
  ["the number of results", 0, maxOutstanding],
] as const;

/** Assembles sessions from their fields. */
export class SessionAssembler<Result> {
  readonly #sessions: SessionTable<Result | null>;
  readonly #shape: Shape<Result>;
  /** The values of {@link sessionFields} that have been read so far for the current session. */
  #numbers: number[] = [];
  #results: (readonly [serial: number, result: Result | null])[] = [];
  /** The serial number of the result that the next field holds, or 0 if the next field is not a result. */
  #serial = 0;

  constructor(sessions: SessionTable<Result | null>, shape: Shape<Result>) {
    this.#sessions = sessions;
    this.#shape = shape;
  }

  /** Whether the fields so far end at a session boundary. */
  get isComplete(): boolean {
    return this.#numbers.length === 0;
  }

  /** Consumes the next field. */
  take(field: CborValue): void {
    const next = sessionFields[this.#numbers.length];
    if (next !== undefined) this.#numbers.push(integerFrom(field, next[1], next[2], next[0]));
    else if (this.#serial === 0) this.#serial = integerFrom(field, 1, maxCounter, "a serial");
    else {
      this.#results.push([this.#serial, decodeResult(field, this.#shape)]);
      this.#serial = 0;
    }
    const [id = 0, lastActiveMs = 0, lowestSerial = 0, count] = this.#numbers;
    if (this.#results.length !== count) return;
    this.#sessions.load({ id, lastActiveMs, lowestSerial }, this.#results);
    this.#numbers = [];
    this.#results = [];
  }
}
