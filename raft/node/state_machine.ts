/**
 * The interface of a deterministic state machine and the format of its snapshots. Every node applies the same commands
 * in the same order. A snapshot consists of a header followed by the state machine's bytes:
 *
 *     offset 0   u8    format version (2)
 *            1   f64   cluster time in milliseconds
 *            9   f64   index of the last entry applied
 *           17   f64   term of that entry
 *           25   u8    flags: 1 = the replica's digest is known, 2 = the machine's digest is known
 *           26   u32   the replica's digest (`replica_check.ts`), 0 if it is not known
 *           30   u32   the machine's digest, 0 if it is not known
 *           34         the machine's bytes
 *
 * The machine's digest covers its current state. The replica's digest covers all entries applied so far and their
 * results. The machine's digest is absent if the machine has no `digest()` method. The replica's digest is absent if
 * the state descends from a snapshot in format version 1.
 *
 * Format version 1 can still be read. It has no digests, so the machine's bytes begin at offset 25.
 *
 * Integers up to 2^53 are exact in a big-endian float64. The index and term duplicate those in the snapshot's metadata,
 * so that a misnamed snapshot file is detected before it is applied. The storage layer adds the checksums.
 *
 * @module
 */
import type { EntryId, LogIndex, Term } from "../core/types.ts";
import { type CborValue, decodeCbor, encodeCbor } from "../encoding/cbor.ts";
import type { StateFigures } from "../monitoring/state_metrics.ts";

// Re-exported so that users of a node can compare these constants with the node's cluster version.
export { currentVersion, timeStepsSince } from "../core/version.ts";

/** The log position and cluster time of a command. They are the same on every node. */
export interface ApplyContext {
  /** Index of the command's entry. */
  readonly index: LogIndex;
  /** Term of the command's entry. */
  readonly term: Term;
  /** Cluster time in milliseconds since the Unix epoch. Never decreases. */
  readonly clusterTimeMs: number;
}

/** A consistent view of the state. It is streamed while the machine continues to apply commands. */
export interface SnapshotSource {
  /**
   * Returns the view's bytes. Chunks should be about 64 KiB, so that producing a chunk does not block the event loop.
   */
  chunks(): AsyncIterable<Uint8Array>;
  /** Releases the view. Called once, even if the view was never read. */
  release(): void;
}

/**
 * Returns a view that yields `slices`. If the view is released before reading starts, it yields nothing. `slices` is
 * iterated once.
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
  /** Decodes a command. Throws on invalid bytes. It may keep a reference to `bytes`, but must not modify them. */
  decode(bytes: Uint8Array): Command;
  /**
   * Returns the first cluster version that supports a command (see `core/version.ts`). If this method is omitted, every
   * version supports every command.
   */
  sinceOf?(command: Command): number;
}

/**
 * A deterministic state machine: the same commands in the same order give the same state and results. So it must not
 * use clocks, randomness or I/O, and its results must not depend on the order of an unordered collection.
 */
export interface StateMachine<Command, Result, Query = never, Answer = never> {
  /** Encodes and decodes commands. Without a codec, commands must be CBOR values (see `encoding/cbor.ts`). */
  readonly commandCodec?: CommandCodec<Command>;
  /**
   * Executes a command synchronously. If this method throws, the node stops. The same command then fails on every node.
   */
  apply(command: Command, context: ApplyContext): Result;
  /**
   * Called on every node when it applies the entry that marks a disaster recovery. A recovery creates a new cluster
   * from a surviving log. Commands that the old cluster executed beyond the end of that log are lost. Clients may have
   * seen their results, so do not reuse the ids or versions that those commands issued. `recoveredAtMs` is the
   * wall-clock time of the recovery, so it differs between recoveries. It is undefined before cluster version 7.
   */
  recovered?(clusterTimeMs: number, recoveredAtMs?: number): void;
  /**
   * Called on every node before the first command of a new cluster with cluster version 7 or later. An earlier cluster
   * may have run at the same addresses, and clients may still hold ids or versions that it issued. Avoid issuing those
   * values again.
   */
  bootstrapped?(clusterTimeMs: number): void;
  /**
   * Called on every node when cluster time jumps from `fromMs` to `toMs`, before the entry with the new time is
   * applied. A jump occurs when a clock was set, the leader changed, or the cluster was down, so it may not correspond
   * to real time. If the machine measures durations in cluster time, it should postpone its deadlines by
   * `toMs - fromMs`. Never called before cluster version 7.
   */
  timeStepped?(fromMs: number, toMs: number): void;
  /**
   * Called after each configuration entry and each restore, with the cluster version under which the following commands
   * run.
   *
   * @internal
   */
  usesVersion?(clusterVersion: number): void;
  /** Answers a query without changing the state. */
  query?(query: Query): Answer;
  /**
   * Returns a 32-bit digest of the whole state. Replicas with equal states must return equal digests. This method is
   * called every 256 entries and at each snapshot, so update the digest incrementally to keep the call cheap. The
   * digest lets replicas detect promptly that their states differ. Without it, they notice a difference only when a
   * command returns different results. A restored state must have the same digest as when the snapshot was taken, even
   * on a node that runs another release of the machine's code.
   */
  digest?(): number;
  /**
   * Returns a digest of the new parts of the state, meaning those that earlier releases of the machine do not have.
   * Returns 0 while those parts are empty. Replicas compare this value along with {@link digest}. The two are separate
   * because `digest` is stored in snapshots and checked after a restore. If `digest` covered the new parts, an earlier
   * release would fail that check and could not open new backups.
   */
  newerDigest?(): number;
  /**
   * Index of the last entry that must not be replayed after a restart, or 0 if there is no such entry. (For example, a
   * newer program might execute the entry differently.) A snapshot that covers this entry is taken immediately.
   */
  readonly snapshotDue?: LogIndex;
  /**
   * Index of the last entry that shrank the state substantially, or 0 if there is no such entry. The two snapshots on
   * disk are then still as large as the old state, so the node soon replaces both to free the space.
   */
  readonly shrunkAt?: LogIndex;
  /**
   * Approximate size of the state in bytes. A state that has shrunk then need not wait for a log in proportion to its
   * last snapshot. It is read after each batch of entries, so it must be cheap.
   *
   * @internal
   */
  readonly stateBytes?: number | undefined;
  /**
   * Requests an extra comparison of the replicas' digests. While applying an entry, set this property to the entry's
   * index. The replicas then compare their digests right after that entry. The initial value is 0.
   */
  readonly compareAt?: LogIndex;
  /** Returns the size of the state, for metrics. */
  figures?(): StateFigures;
  /**
   * Returns a 32-bit digest of a result. Implement this method if you can compute a digest more cheaply than the
   * default implementation, which hashes each property.
   */
  digestOfResult?(result: Result): number;
  /** Takes a consistent view of the whole current state. */
  snapshot(): SnapshotSource;
  /**
   * Frees the current state, so that the old and the restored state are not in memory at the same time. The node calls
   * this just before {@link restore}. The node does not query the machine until the restore has finished, and stops if
   * the restore fails.
   */
  discard?(): void;
  /**
   * Replaces the whole state with the state in a snapshot. The bytes may be split into chunks differently than when
   * they were written.
   */
  restore(chunks: AsyncIterable<Uint8Array>): Promise<void>;
}

/**
 * Returns the default codec, which requires commands to be CBOR values. The encoder checks this when a command is
 * submitted. Decoding yields a value equal to the original command, so the cast to `Command` is safe.
 */
export function cborCodec<Command>(): CommandCodec<Command> {
  return {
    encode: (command) => encodeCbor(command as CborValue),
    decode: (bytes) => decodeCbor(bytes) as Command,
  };
}

// The format of snapshots.

const formatVersion = 2;
/** Size of the header in bytes, for each format version. */
const headerBytes: Readonly<Record<number, number>> = { 1: 25, 2: 34 };
const hasReplicaDigest = 1;
const hasMachineDigest = 2;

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
    `Cannot restore snapshot: it has format version ${version}, but this program supports 1 to ${formatVersion}`,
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
