/**
 * The snapshot of a replicated state machine consists of a header followed by the state machine's bytes:
 *
 *     offset 0   u8    format version (2)
 *            1   f64   cluster time in milliseconds
 *            9   f64   index of the last entry applied
 *           17   f64   term of that entry
 *           25   u8    flags: 1 = the replica's digest is known, 2 = the machine's digest is known,
 *                      4 = this is the backup of a `RaftServer`
 *           26   u32   the replica's digest (`replica_digest.ts`), 0 if it is not known
 *           30   u32   the machine's digest, 0 if it is not known
 *           34         the machine's bytes
 *
 * The machine's digest covers its current state. The replica's digest covers all entries applied so far and their
 * results. The machine's digest is absent if the machine has no `digest()` method. The replica's digest is absent if
 * the state descends from a snapshot in format version 1, or from an `apply` that returned a promise.
 *
 * Format version 3 has the same header. It marks the backup of a `RaftServer` that has log entries before the machine's
 * bytes (`backup/log_backup.ts`), so that earlier releases refuse it.
 *
 * Format version 1 can still be read. It has no digests, so the machine's bytes begin at offset 25.
 *
 * Integers up to 2^53 are exact in a big-endian float64. The index and term duplicate those in the snapshot's metadata,
 * so that a misnamed snapshot file is detected before it is applied. The storage layer adds the checksums.
 *
 * @module
 */
import type { EntryId } from "../../core/types.ts";

const formatVersion = 2;
const entriesFormat = 3;
/** Size of the header in bytes, for each format version. */
const headerBytes: Readonly<Record<number, number>> = { 1: 25, 2: 34, 3: 34 };
const hasReplicaDigest = 1;
const hasMachineDigest = 2;
const logFlag = 4;

/** The header before the machine's bytes. */
export interface SnapshotHeader {
  /** Cluster time of the snapshot, which is the latest timestamp of any applied entry. */
  readonly clusterTimeMs: number;
  /** The last entry that the machine had applied. */
  readonly applied: EntryId;
  /** The replica's digest as of that entry, an integer in [0, 2^32); null if it is not known. */
  readonly replicaDigest: number | null;
  /** The machine's digest of the state in the snapshot, an integer in [0, 2^32); null if there is no digest. */
  readonly machineDigest: number | null;
  /** Set in the backup of a `RaftServer`, whose stored snapshots have no header. */
  readonly isOfLog?: true;
  /** Set if that backup also has the entries after the snapshot. */
  readonly hasEntries?: true;
}

/** Thrown when bytes are not a valid snapshot. */
export class SnapshotFormatError extends Error {
  override readonly name = "SnapshotFormatError";
}

/** Encodes a header. */
export function encodeSnapshotHeader(header: SnapshotHeader): Uint8Array {
  const { replicaDigest, machineDigest } = header;
  const bytes = new Uint8Array(headerBytes[formatVersion] ?? 0);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, header.hasEntries ? entriesFormat : formatVersion);
  view.setFloat64(1, header.clusterTimeMs);
  view.setFloat64(9, header.applied.index);
  view.setFloat64(17, header.applied.term);
  const known = (replicaDigest === null ? 0 : hasReplicaDigest) + (machineDigest === null ? 0 : hasMachineDigest);
  view.setUint8(25, known + (header.isOfLog ? logFlag : 0));
  view.setUint32(26, replicaDigest ?? 0);
  view.setUint32(30, machineDigest ?? 0);
  return bytes;
}

/** Returns the size of a header of `version`. Throws if the version is unknown. */
function headerBytesOf(version: number): number {
  const bytes = headerBytes[version];
  if (bytes !== undefined) return bytes;
  throw new SnapshotFormatError(
    `Cannot restore snapshot: it has format version ${version}, but this program supports 1 to ${entriesFormat}`,
  );
}

function decodeHeader(bytes: Uint8Array): SnapshotHeader {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const known = view.getUint8(0) === 1 ? 0 : view.getUint8(25);
  return {
    clusterTimeMs: view.getFloat64(1),
    applied: { index: view.getFloat64(9), term: view.getFloat64(17) },
    replicaDigest: (known & hasReplicaDigest) === 0 ? null : view.getUint32(26),
    machineDigest: (known & hasMachineDigest) === 0 ? null : view.getUint32(30),
    ...(known & logFlag) !== 0 && { isOfLog: true },
    ...view.getUint8(0) === entriesFormat && { hasEntries: true },
  };
}

/** Reads the header and returns it with the machine's bytes. Chunk boundaries may be anywhere. */
export async function openSnapshot(
  chunks: AsyncIterable<Uint8Array>,
): Promise<{ readonly header: SnapshotHeader; readonly chunks: AsyncIterable<Uint8Array> }> {
  const iterator = chunks[Symbol.asyncIterator]();
  let start = new Uint8Array();
  while (start.length === 0 || start.length < headerBytesOf(start[0] ?? 0)) {
    const next = await iterator.next();
    if (next.done === true) {
      throw new SnapshotFormatError(`Cannot restore snapshot: it ends after ${start.length} bytes, within its header`);
    }
    start = concatenate(start, next.value);
  }
  const end = headerBytesOf(start[0] ?? 0);
  const header = decodeHeader(start);
  const rest = start.subarray(end);
  async function* remaining(): AsyncGenerator<Uint8Array> {
    try {
      if (rest.length > 0) yield rest;
      for (let next = await iterator.next(); next.done !== true; next = await iterator.next()) yield next.value;
    } finally {
      await iterator.return?.();
    }
  }
  return { header, chunks: remaining() };
}

function concatenate(first: Uint8Array, second: Uint8Array): Uint8Array<ArrayBuffer> {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}
