/**
 * The interface of a deterministic state machine, whose commands every node applies in the same order, and the format of its
 * snapshots: a header, then the state machine's bytes.
 *
 *     offset 0   u8    format version (2)
 *            1   f64   cluster time in milliseconds
 *            9   f64   index of the last entry applied
 *           17   f64   term of that entry
 *           25   u8    1 if the replica's digest is known, plus 2 if the machine's is
 *           26   u32   the replica's digest (`replica_check.ts`), 0 if it is not known
 *           30   u32   the machine's digest, 0 if it is not known
 *           34         the machine's bytes
 *
 * Version 1 is still read. It has no digests: the machine's bytes begin at 25.
 *
 * Integers up to 2^53 are exact in a big-endian float64. Index and term repeat the snapshot's metadata, so that a snapshot
 * under a wrong name is detected before it is applied. Storage adds the checksums.
 *
 * @module
 */
import type { EntryId, LogIndex, Term } from "../core/types.ts";
import { type CborValue, decodeCbor, encodeCbor } from "../encoding/cbor.ts";
import type { StateFigures } from "../monitoring/state_metrics.ts";

/** The position and time of a command; equal on every node. */
export interface ApplyContext {
  /** Index of the command's entry. */
  readonly index: LogIndex;
  /** Term of the command's entry. */
  readonly term: Term;
  /** Cluster time in milliseconds since the Unix epoch. Never decreases. */
  readonly clusterTimeMs: number;
}

/** A consistent view of the state, streamed while the machine continues. */
export interface SnapshotSource {
  /** Returns the view's bytes, in chunks of about 64 KiB, so that producing one does not block the event loop. */
  chunks(): AsyncIterable<Uint8Array>;
  /** Releases the view. Called once, even if the view was never read. */
  release(): void;
}

/**
 * Returns a view that yields `slices`, or nothing if it was released before reading started. `slices` is iterated once.
 */
export function sourceOf(slices: Iterable<Uint8Array>): SnapshotSource {
  let held: Iterable<Uint8Array> | null = slices;
  return {
    async *chunks() {
      if (held !== null) yield* held;
    },
    release() {
      held = null;
    },
  };
}

/** Turns commands into bytes and back. `decode(encode(command))` must equal the command. */
export interface CommandCodec<Command> {
  /** Encodes a command. */
  encode(command: Command): Uint8Array;
  /** Decodes a command. Throws on invalid bytes. May keep the view, but must not write to it. */
  decode(bytes: Uint8Array): Command;
  /** Returns the first version that supports a command; see `core/version.ts`. Without this, all versions support all. */
  sinceOf?(command: Command): number;
}

/**
 * A deterministic state machine: the same commands in the same order give the same state and results. So it must not use
 * clocks, randomness or I/O, and its results must not depend on the order of an unordered collection.
 */
export interface StateMachine<Command, Result, Query = never, Answer = never> {
  /** Encodes commands. Without it they must be CBOR values (see `encoding/cbor.ts`). */
  readonly commandCodec?: CommandCodec<Command>;
  /** Executes a command, synchronously. If it throws, the node stops; the same command fails on every node. */
  apply(command: Command, context: ApplyContext): Result;
  /**
   * Called on every node at the point in the log where the cluster was recovered. Commands that were executed after
   * this point are lost, but clients may have seen their results, so do not reuse the ids or versions that they issued.
   * `recoveredAtMs` is the wall-clock time of the recovery, so it differs between recoveries; it is missing before
   * cluster version 7.
   */
  recovered?(clusterTimeMs: number, recoveredAtMs?: number): void;
  /**
   * Called on every node before the first command of a new cluster with cluster version 7 or later. Clients may still
   * hold ids or versions from another cluster that had the same addresses.
   */
  bootstrapped?(clusterTimeMs: number): void;
  /** Answers a query without changing the state. */
  query?(query: Query): Answer;
  /**
   * Returns a 32-bit digest of the whole state, equal on replicas with equal states. It is called every 256 entries and at each
   * snapshot, so update it incrementally to keep the call cheap. It lets replicas detect promptly that their states
   * differ; without it they detect only different results. A restored state must have the same digest as when the
   * snapshot was taken, even on a node that runs another version of the machine.
   */
  digest?(): number;
  /**
   * Returns a digest of the parts of the state that earlier versions of the machine do not have; 0 while those are
   * empty. Replicas compare it along with {@link digest}, but it is not stored in snapshots, so that earlier versions
   * can open new backups.
   */
  newerDigest?(): number;
  /**
   * Index of the last entry that must not be replayed after a restart; 0 for none. A snapshot that covers it is taken
   * immediately.
   */
  readonly snapshotDue?: LogIndex;
  /**
   * Index of the last entry that shrank the state substantially; 0 for none. Both snapshots on disk are then replaced
   * soon, because they are still as large as the old state.
   */
  readonly shrunkAt?: LogIndex;
  /** Index of the last entry after which the replicas must compare their states; 0 for none. */
  readonly compareAt?: LogIndex;
  /** Returns the size of the state, for metrics. */
  figures?(): StateFigures;
  /** Returns a 32-bit digest of a result, if there is a cheaper way than to hash each property. */
  digestOfResult?(result: Result): number;
  /** Takes a consistent view of the whole current state. */
  snapshot(): SnapshotSource;
  /** Replaces the whole state with that of a snapshot. Chunk boundaries may differ from those that were written. */
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

/**
 * Returns the default codec, for commands that are CBOR values. The encoder checks this when a command is submitted. An
 * encoded command decodes to an equal value, and so to a Command.
 */
export function cborCodec<Command>(): CommandCodec<Command> {
  return {
    encode: (command) => encodeCbor(command as CborValue),
    decode: (bytes) => decodeCbor(bytes) as Command,
  };
}

// The format of snapshots.

const formatVersion = 2;
/** Bytes of the header, by version. */
const headerBytes: Readonly<Record<number, number>> = { 1: 25, 2: 34 };
const hasReplicaDigest = 1;
const hasMachineDigest = 2;

/** The header before the machine's bytes. */
export interface SnapshotHeader {
  /** Cluster time of the snapshot: the maximum over all applied entries. */
  readonly clusterTimeMs: number;
  /** The last entry that the machine had applied. */
  readonly applied: EntryId;
  /** The replica's digest as of that entry, an integer in [0, 2^32); null if it is not known. */
  readonly replicaDigest: number | null;
  /** The machine's digest of the state in the snapshot, an integer in [0, 2^32); null if it has none. */
  readonly machineDigest: number | null;
}

/** The bytes are not a valid snapshot. */
export class SnapshotFormatError extends Error {
  override readonly name = "SnapshotFormatError";
}

/** Encodes a header. */
export function encodeSnapshotHeader(header: SnapshotHeader): Uint8Array {
  const { replicaDigest, machineDigest } = header;
  const bytes = new Uint8Array(headerBytes[formatVersion] ?? 0);
  const view = new DataView(bytes.buffer);
  view.setUint8(0, formatVersion);
  view.setFloat64(1, header.clusterTimeMs);
  view.setFloat64(9, header.applied.index);
  view.setFloat64(17, header.applied.term);
  view.setUint8(25, (replicaDigest === null ? 0 : hasReplicaDigest) + (machineDigest === null ? 0 : hasMachineDigest));
  view.setUint32(26, replicaDigest ?? 0);
  view.setUint32(30, machineDigest ?? 0);
  return bytes;
}

/** Returns the size of a header of `version`. Throws if the version is unknown. */
function headerBytesOf(version: number): number {
  const bytes = headerBytes[version];
  if (bytes !== undefined) return bytes;
  throw new SnapshotFormatError(
    `Cannot restore snapshot: its format has version ${version}, this program supports versions 1 to ${formatVersion}`,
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
