/**
 * Encodes Raft messages as CBOR. After the handshake, a connection with the role "peer" carries only these messages and
 * pings.
 *
 * Every message is a positional array that begins with the same four fields and ends with a checksum,
 * `[type, from, to, term, …, checksum]`:
 *
 * ```text
 * PreVote               [ 1, from, to, term, EntryId lastLog, checksum]
 * PreVoteReply          [ 2, from, to, term, bool voteGranted, checksum]
 * RequestVote           [ 3, from, to, term, EntryId lastLog, bool leadershipTransfer, checksum]
 * RequestVoteReply      [ 4, from, to, term, bool voteGranted, checksum]
 * AppendEntries         [ 5, from, to, term, EntryId prevLog, leaderCommit, readRound, bool usesLease, [Entry, …], checksum]
 * AppendEntriesReply    [ 6, from, to, term, bool success, matchIndex, EntryId hint, readRound, checksum]
 * InstallSnapshot       [ 7, from, to, term, SnapshotMeta snapshot, offset, bytes data, dataChecksum, bool done, checksum]
 * InstallSnapshotReply  [ 8, from, to, term, EntryId snapshot, nextOffset, checksum]
 * TimeoutNow            [ 9, from, to, term, checksum]
 * ReadIndex             [10, from, to, term, context, checksum]
 * ReadIndexReply        [11, from, to, term, context, index, checksum]
 * StateDigest          [128, from, to, term, version, index, digest, bool isQuestion, checksum]
 * AcknowledgedIndex    [129, from, to, term, matchIndex, checksum]
 * ```
 *
 * Message types numbered 128 or above are optional. Raft works without them, and a node skips the optional types that
 * it does not know. An optional type can therefore be added without a new protocol version. The fields of an optional
 * type can also be changed, provided that the changed type gets a new number.
 *
 * - `from` and `to` are the member ids of the sender and receiver, as strings of 1 to 64 characters.
 * - `term`, `leaderCommit`, `matchIndex` and `index` are unsigned and at most 2^52.
 * - `readRound`, `context` and offsets are unsigned and at most 2^53 - 1.
 * - `digest`, `dataChecksum` and `checksum` are unsigned and below 2^32.
 * - `dataChecksum` is the CRC-32 of `data`. The sender takes it from the stored snapshot.
 * - `checksum` is the CRC-32 (as in zlib) of all preceding bytes of the CBOR array, including the array's first byte.
 *
 * EntryId, Entry and SnapshotMeta are defined in `encoding/entry_codec.ts`. Entries have consecutive indexes, starting
 * at `prevLog.index + 1`. The entries' terms never decrease, and lie between `prevLog.term` and `term`.
 * `core/message.ts` documents the fields.
 *
 * Each connection carries messages in one direction: A sends on the connection that A opened, and receives from B on
 * the connection that B opened. In the reverse direction, a connection carries only the handshake reply and pings (see
 * `frame.ts`). Any frame may be lost, delayed or duplicated without harm.
 *
 * The receiver closes the connection if a frame violates any of these rules, or has an unknown type number below 128.
 *
 * @module
 */
import type {
  AppendEntries,
  AppendEntriesReply,
  InstallSnapshot,
  InstallSnapshotReply,
  MessageHeader,
  PeerMessage,
  ReadIndexReply,
  StateDigest,
} from "../core/message.ts";
import type { Entry, EntryId } from "../core/types.ts";
import { CborError } from "../encoding/cbor.ts";
import { CborReader } from "../encoding/cbor_reader.ts";
import { CborWriter, Pool } from "../encoding/cbor_writer.ts";
import {
  readEntry,
  readEntryId,
  readNodeId,
  readPosition,
  readSnapshotMeta,
  writeEntry,
  writeEntryId,
  writeSnapshotMeta,
} from "../encoding/entry_codec.ts";
import { finishFrame, frameHeaderBytes, readChecksum, startFrame, writeChecksum } from "./frame.ts";

/** The numeric code of each message type. */
const codes = {
  PreVote: 1,
  PreVoteReply: 2,
  RequestVote: 3,
  RequestVoteReply: 4,
  AppendEntries: 5,
  AppendEntriesReply: 6,
  InstallSnapshot: 7,
  InstallSnapshotReply: 8,
  TimeoutNow: 9,
  ReadIndex: 10,
  ReadIndexReply: 11,
  StateDigest: 128,
  AcknowledgedIndex: 129,
} as const satisfies Record<PeerMessage["type"], number>;

const knownCodes: ReadonlySet<number> = new Set(Object.values(codes));

/** The lowest code of an optional message. Unknown messages with this code or a higher one are skipped. */
const firstOptionalCode = 128;

/** Number of fields that every message begins with. */
const headerFields = 4;

/** One writer is shared by all calls. This is safe because encoding is synchronous. */
const sharedWriter = new CborWriter(64 * 1024);

/**
 * Caches the encoding of the most recently encoded array of entries, {@link encodedEntries}. A leader sends the same
 * array to each follower, so the array needs to be encoded only once.
 */
const entriesWriter = new CborWriter(64 * 1024);
let encodedEntries: readonly Entry[] | null = null;

/** Encodes a message as a CBOR item. */
export function encodeMessage(message: PeerMessage): Uint8Array {
  sharedWriter.reset();
  writeMessage(sharedWriter, message);
  writeChecksum(sharedWriter, 0);
  return sharedWriter.finish();
}

/** Encodes a message as a frame. */
export function encodeMessageFrame(message: PeerMessage): Uint8Array {
  startFrame(sharedWriter);
  writeMessage(sharedWriter, message);
  writeChecksum(sharedWriter, frameHeaderBytes);
  return finishFrame(sharedWriter);
}

/**
 * Decodes and validates the message in `item`. Commands and snapshot data are subarrays of `item`, not copies. Throws
 * {@link CborError} for any input that {@link encodeMessage} would not produce. Returns null for an unknown optional
 * message.
 */
export function decodeMessage(item: Uint8Array): PeerMessage | null {
  const reader = new CborReader(item);
  const fields = reader.array();
  const code = reader.unsigned();
  const header: MessageHeader = { from: readNodeId(reader), to: readNodeId(reader), term: readPosition(reader) };
  const isSkipped = code >= firstOptionalCode && !knownCodes.has(code);
  const message = isSkipped ? skipBody(reader, fields) : readBody(reader, code, header, fields);
  readChecksum(reader, item);
  return message;
}

/**
 * Provides the memory for the commands of received entries. Many commands share one buffer, so the buffer stays
 * allocated while any of those entries is in use. This wastes little memory, because adjacent entries have similar
 * lifetimes.
 */
const commandPool = new Pool();

/**
 * Returns a message that stays valid when its frame's memory is reused. The byte arrays of a decoded message point into
 * the frame, so this function copies them. Most messages contain no byte arrays, so this is cheaper than copying every
 * frame.
 */
export function withOwnBytes(message: PeerMessage): PeerMessage {
  switch (message.type) {
    case "AppendEntries":
      return message.entries.length === 0 ? message : { ...message, entries: message.entries.map(ownEntry) };
    case "InstallSnapshot":
      return { ...message, data: message.data.slice() };
    default:
      return message;
  }
}

function ownEntry(entry: Entry): Entry {
  return entry.kind === "command" ? { ...entry, data: commandPool.copy(entry.data, 0, entry.data.length) } : entry;
}

function writeHeader(writer: CborWriter, fields: number, message: PeerMessage): void {
  writer.array(fields);
  writer.integer(codes[message.type]);
  writer.text(message.from);
  writer.text(message.to);
  writer.integer(message.term);
}

function writeMessage(writer: CborWriter, message: PeerMessage): void {
  switch (message.type) {
    case "PreVote":
      writeHeader(writer, 6, message);
      return writeEntryId(writer, message.lastLog);
    case "RequestVote":
      writeHeader(writer, 7, message);
      writeEntryId(writer, message.lastLog);
      return writer.boolean(message.leadershipTransfer);
    case "PreVoteReply":
    case "RequestVoteReply":
      writeHeader(writer, 6, message);
      return writer.boolean(message.voteGranted);
    case "AppendEntries":
      return writeAppendEntries(writer, message);
    case "AppendEntriesReply":
      return writeAppendEntriesReply(writer, message);
    case "InstallSnapshot":
      return writeInstallSnapshot(writer, message);
    case "InstallSnapshotReply":
      writeHeader(writer, 7, message);
      writeEntryId(writer, message.snapshot);
      return writer.integer(message.nextOffset);
    case "TimeoutNow":
      return writeHeader(writer, 5, message);
    case "ReadIndex":
      writeHeader(writer, 6, message);
      return writer.integer(message.context);
    case "ReadIndexReply":
      writeHeader(writer, 7, message);
      writer.integer(message.context);
      return writer.integer(message.index);
    case "StateDigest":
      writeHeader(writer, 9, message);
      writer.integer(message.version);
      writer.integer(message.index);
      writer.integer(message.digest);
      return writer.boolean(message.isQuestion);
    case "AcknowledgedIndex":
      writeHeader(writer, 6, message);
      return writer.integer(message.matchIndex);
  }
}

function writeAppendEntries(writer: CborWriter, message: AppendEntries): void {
  writeHeader(writer, 10, message);
  writeEntryId(writer, message.prevLog);
  writer.integer(message.leaderCommit);
  writer.integer(message.readRound);
  writer.boolean(message.usesLease);
  writer.raw(encodeEntries(message.entries));
}

/**
 * Encodes entries as a CBOR array. The result is valid until the next call. If the next call passes the same array, the
 * result is reused.
 */
function encodeEntries(entries: readonly Entry[]): Uint8Array {
  if (entries !== encodedEntries) {
    entriesWriter.reset();
    entriesWriter.array(entries.length);
    for (const entry of entries) writeEntry(entriesWriter, entry);
    encodedEntries = entries;
  }
  return entriesWriter.view();
}

function writeAppendEntriesReply(writer: CborWriter, message: AppendEntriesReply): void {
  writeHeader(writer, 9, message);
  writer.boolean(message.success);
  writer.integer(message.matchIndex);
  writeEntryId(writer, message.hint);
  writer.integer(message.readRound);
}

function writeInstallSnapshot(writer: CborWriter, message: InstallSnapshot): void {
  writeHeader(writer, 10, message);
  writeSnapshotMeta(writer, message.snapshot);
  writer.integer(message.offset);
  writer.bytes(message.data);
  writer.integer(message.checksum);
  writer.boolean(message.done);
}

function readBody(reader: CborReader, code: number, header: MessageHeader, fields: number): PeerMessage {
  const { from, to, term } = header;
  const expectFields = (count: number): void => {
    if (fields !== count) throw decodeError(`message type ${code} must have ${count} fields, found ${fields}`);
  };
  switch (code) {
    case codes.PreVote:
      expectFields(6);
      return { type: "PreVote", from, to, term, lastLog: readEntryId(reader) };
    case codes.PreVoteReply:
      expectFields(6);
      return { type: "PreVoteReply", from, to, term, voteGranted: reader.boolean() };
    case codes.RequestVote:
      expectFields(7);
      return {
        type: "RequestVote",
        from,
        to,
        term,
        lastLog: readEntryId(reader),
        leadershipTransfer: reader.boolean(),
      };
    case codes.RequestVoteReply:
      expectFields(6);
      return { type: "RequestVoteReply", from, to, term, voteGranted: reader.boolean() };
    case codes.AppendEntries:
      expectFields(10);
      return readAppendEntries(reader, header);
    case codes.AppendEntriesReply:
      expectFields(9);
      return readAppendEntriesReply(reader, header);
    case codes.InstallSnapshot:
      expectFields(10);
      return readInstallSnapshot(reader, header);
    case codes.InstallSnapshotReply:
      expectFields(7);
      return readInstallSnapshotReply(reader, header);
    case codes.TimeoutNow:
      expectFields(5);
      return { type: "TimeoutNow", from, to, term };
    case codes.ReadIndex:
      expectFields(6);
      return { type: "ReadIndex", from, to, term, context: reader.unsigned() };
    case codes.ReadIndexReply:
      expectFields(7);
      return readReadIndexReply(reader, header);
    case codes.StateDigest:
      expectFields(9);
      return readStateDigest(reader, header);
    case codes.AcknowledgedIndex:
      expectFields(6);
      return { type: "AcknowledgedIndex", from, to, term, matchIndex: readPosition(reader) };
    default:
      throw decodeError(`message type ${code} is unknown`);
  }
}

/** Skips the fields between the header and the checksum. */
function skipBody(reader: CborReader, fields: number): null {
  for (let field = headerFields; field < fields - 1; field++) reader.skip();
  return null;
}

function readAppendEntries(reader: CborReader, { from, to, term }: MessageHeader): AppendEntries {
  const prevLog = readEntryId(reader);
  const leaderCommit = readPosition(reader);
  const readRound = reader.unsigned();
  const usesLease = reader.boolean();
  const entries = readEntries(reader, prevLog, term);
  return { type: "AppendEntries", from, to, term, prevLog, entries, leaderCommit, readRound, usesLease };
}

/** Reads entries, and checks that they could follow `prevLog` in the log of a leader of `term`. */
function readEntries(reader: CborReader, prevLog: EntryId, term: number): Entry[] {
  if (prevLog.term > term) throw decodeError(`prevLog of term ${prevLog.term} in a message of term ${term}`);
  const count = reader.array();
  const entries: Entry[] = [];
  let previous: EntryId = prevLog;
  for (let at = 0; at < count; at++) {
    const entry = readEntry(reader);
    if (entry.index !== previous.index + 1) throw decodeError(`entry ${entry.index} follows entry ${previous.index}`);
    if (entry.term < previous.term) {
      throw decodeError(`entry ${entry.index}: its term is below the previous term ${previous.term}`);
    }
    previous = entry;
    entries.push(entry);
  }
  if (previous.term > term) throw decodeError(`entries of term ${previous.term} in a message of term ${term}`);
  return entries;
}

function readAppendEntriesReply(reader: CborReader, { from, to, term }: MessageHeader): AppendEntriesReply {
  const success = reader.boolean();
  const matchIndex = readPosition(reader);
  const hint = readEntryId(reader);
  const readRound = reader.unsigned();
  return { type: "AppendEntriesReply", from, to, term, success, matchIndex, hint, readRound };
}

function readInstallSnapshot(reader: CborReader, { from, to, term }: MessageHeader): InstallSnapshot {
  const snapshot = readSnapshotMeta(reader);
  const offset = reader.unsigned();
  const data = reader.bytes();
  const checksum = reader.unsigned();
  const done = reader.boolean();
  if (checksum >= 2 ** 32) throw decodeError("a checksum of more than 32 bits");
  if (!Number.isSafeInteger(offset + data.length)) throw decodeError("a snapshot chunk that ends beyond 2^53 - 1");
  if (snapshot.last.term > term) {
    throw decodeError(`a snapshot of term ${snapshot.last.term} in a message of term ${term}`);
  }
  return { type: "InstallSnapshot", from, to, term, snapshot, offset, data, checksum, done };
}

function readInstallSnapshotReply(reader: CborReader, { from, to, term }: MessageHeader): InstallSnapshotReply {
  const snapshot = readEntryId(reader);
  return { type: "InstallSnapshotReply", from, to, term, snapshot, nextOffset: reader.unsigned() };
}

function readReadIndexReply(reader: CborReader, { from, to, term }: MessageHeader): ReadIndexReply {
  const context = reader.unsigned();
  return { type: "ReadIndexReply", from, to, term, context, index: readPosition(reader) };
}

function readStateDigest(reader: CborReader, { from, to, term }: MessageHeader): StateDigest {
  const version = reader.unsigned();
  const index = readPosition(reader);
  const digest = reader.unsigned();
  if (digest >= 2 ** 32) throw decodeError("a digest of more than 32 bits");
  return { type: "StateDigest", from, to, term, version, index, digest, isQuestion: reader.boolean() };
}

function decodeError(problem: string): CborError {
  return new CborError(`Cannot decode a message between peers: ${problem}`);
}
