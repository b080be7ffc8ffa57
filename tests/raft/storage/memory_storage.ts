/**
 * An in-memory storage. It is not durable, so a node that uses it must never restart with its old member id after a
 * crash.
 *
 * @module
 */
import { invariant } from "../../../raft/core/invariant.ts";
import {
  type Configuration,
  type EntryId,
  type HardState,
  isSameEntry,
  type LogIndex,
  type SnapshotMeta,
  zeroEntryId,
} from "../../../raft/core/types.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { writeEntry } from "../../../raft/common/encoding/entry_codec.ts";
import type { LatencyStatistics } from "../../../raft/common/monitoring/metrics.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { LogSizes } from "../../../raft/storage/log_sizes.ts";
import type {
  ChunkOutcome,
  SnapshotChunk,
  Storage,
  StorageStatus,
  StoredState,
  WriteBatch,
} from "../../../raft/storage/storage.ts";
import { hardStateBytes } from "../../../raft/storage/wal.ts";

/** A snapshot and its bytes. */
interface KeptSnapshot {
  readonly snapshot: SnapshotMeta;
  readonly bytes: Uint8Array;
}

/** A snapshot that a leader is sending. */
interface Receiving {
  readonly snapshot: SnapshotMeta;
  readonly source: string;
  readonly parts: Uint8Array[];
  received: number;
}

const noLatency: LatencyStatistics = { count: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 };

/** An in-memory storage. It keeps the two newest snapshots. For log entries, it keeps only their sizes. */
export class MemoryStorage implements Storage {
  #initial: StoredState | null;
  #hardState: HardState = { currentTerm: 0, votedFor: null };
  #lastIndex = 0;
  /** The retained snapshots, newest first. There are at most two. */
  #kept: KeptSnapshot[] = [];
  #receiving: Receiving | null = null;
  #closed = false;
  readonly #sizes = new LogSizes(0);
  readonly #cbor = new CborWriter();

  private constructor(initialConfiguration: Configuration) {
    const snapshot = { last: zeroEntryId, configuration: initialConfiguration };
    this.#initial = { hardState: this.#hardState, snapshot, entries: [] };
  }

  /** Creates the storage of a node that starts with `initialConfiguration`. */
  static create(options: { readonly initialConfiguration: Configuration }): MemoryStorage {
    return new MemoryStorage(options.initialConfiguration);
  }

  /**
   * The initial state of a new node. As in every `Storage` implementation, it is no longer available after the first
   * {@link write}.
   */
  get initial(): StoredState {
    invariant(this.#initial !== null, "Storage.initial must be read before the first write");
    return this.#initial;
  }

  /** Stores a batch. */
  write(batch: WriteBatch): Promise<void> {
    try {
      this.#take(batch);
      return Promise.resolve();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Keeps a snapshot. */
  async saveSnapshot(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#throwIfClosed();
    if (this.#covers(snapshot.last)) return;
    const parts: Uint8Array[] = [];
    for await (const chunk of chunks) parts.push(chunk.slice());
    this.#adopt({ snapshot, bytes: concatenate(parts) });
  }

  /** Streams the newest snapshot's bytes. */
  async *readSnapshot(): AsyncGenerator<Uint8Array> {
    this.#throwIfClosed();
    const newest = this.#kept[0];
    if (newest !== undefined && newest.bytes.length > 0) yield newest.bytes;
  }

  /** Reads a chunk of a snapshot. Returns null if the snapshot is no longer retained. */
  readSnapshotChunk(snapshot: EntryId, offset: number, maxBytes: number): Promise<SnapshotChunk | null> {
    const kept = this.#kept.find((one) => isSameEntry(one.snapshot.last, snapshot));
    if (kept === undefined) return Promise.resolve(null);
    const data = kept.bytes.slice(offset, offset + maxBytes);
    return Promise.resolve({ data, checksum: crc32(data), done: offset + data.length >= kept.bytes.length });
  }

  /** Stores a chunk from a leader. */
  receiveSnapshotChunk(
    snapshot: SnapshotMeta,
    offset: number,
    data: Uint8Array,
    checksum: number,
    done: boolean,
    source = "",
  ): Promise<ChunkOutcome> {
    return Promise.resolve(this.#receive(snapshot, offset, data, checksum, done, source));
  }

  /** Returns statistics for `status`. The latencies are zero, because there are no fsyncs. */
  status(): StorageStatus {
    const logBytes = hardStateBytes(this.#hardState) + this.#sizes.bytes;
    return { logBytes, snapshotBytes: this.#kept[0]?.bytes.length ?? 0, syncMs: 0, sync: noLatency };
  }

  /** Returns the total size in bytes of the log entries up to `index`. */
  logBytesThrough(index: LogIndex): number {
    return this.#sizes.bytesThrough(index);
  }

  /** Drops everything. */
  [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#kept = [];
    this.#receiving = null;
    return Promise.resolve();
  }

  #take(batch: WriteBatch): void {
    this.#throwIfClosed();
    const first = batch.entries[0];
    const before = batch.logStart?.last.index ?? this.#lastIndex;
    if (first !== undefined) {
      invariant(first.index <= before + 1, `entry ${first.index} would leave a gap after entry ${before}`);
      invariant(
        batch.logStart === null || first.index === before + 1,
        `entry ${first.index} is before the log's start`,
      );
    }
    if (batch.hardState === null && batch.logStart === null && first === undefined) return;
    this.#initial = null;
    if (batch.hardState !== null) this.#hardState = batch.hardState;
    if (batch.logStart !== null) {
      this.#sizes.restart(before);
      this.#lastIndex = before;
    }
    for (const entry of batch.entries) {
      this.#cbor.reset();
      writeEntry(this.#cbor, entry);
      this.#sizes.append(entry.index, this.#cbor.length);
      this.#lastIndex = entry.index;
    }
  }

  #receive(
    snapshot: SnapshotMeta,
    offset: number,
    data: Uint8Array,
    checksum: number,
    done: boolean,
    source: string,
  ): ChunkOutcome {
    this.#throwIfClosed();
    const newest = this.#kept[0];
    if (newest !== undefined && isSameEntry(newest.snapshot.last, snapshot.last)) return { kind: "complete" };
    if (this.#covers(snapshot.last)) return { kind: "partial", nextOffset: 0 };
    let receiving = this.#receiving;
    if (
      receiving === null || receiving.source !== source || !isSameEntry(receiving.snapshot.last, snapshot.last)
    ) {
      receiving = { snapshot, source, parts: [], received: 0 };
      this.#receiving = receiving;
    }
    if (offset !== receiving.received || crc32(data) !== checksum) {
      return { kind: "partial", nextOffset: receiving.received };
    }
    receiving.parts.push(data.slice());
    receiving.received += data.length;
    if (!done) return { kind: "partial", nextOffset: receiving.received };
    this.#receiving = null;
    this.#adopt({ snapshot, bytes: concatenate(receiving.parts) });
    return { kind: "complete" };
  }

  #covers(last: EntryId): boolean {
    const newest = this.#kept[0];
    return newest !== undefined && newest.snapshot.last.index >= last.index;
  }

  #adopt(kept: KeptSnapshot): void {
    if (this.#covers(kept.snapshot.last)) return;
    this.#kept = [kept, ...this.#kept].slice(0, 2);
    this.#sizes.dropThrough(kept.snapshot.last.index);
  }

  #throwIfClosed(): void {
    if (this.#closed) throw new StorageError("io", "Cannot use the storage in memory: it has been closed");
  }
}

function concatenate(parts: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes.set(part, offset);
    offset += part.length;
  }
  return bytes;
}
