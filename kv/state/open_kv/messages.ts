/**
 * The messages of KV Connect version 3, with the field numbers of `datapath.proto` in denoland/denokv. A replicated
 * table stores the keys (`table.ts`). Its queries and answers reuse these message types, and are also defined here.
 *
 * A key is represented as a string with one character per byte. Such a string takes no more memory than the bytes, and
 * sorts in the same order. The version of a key is a positive integer. On the wire, it is a 10-byte versionstamp whose
 * first 8 bytes hold the version in big-endian order.
 *
 * @module
 */
import { binary, bytes, type Field, flag, integer, many, Message, one } from "./protobuf.ts";
import { maxCounter, ShapeError } from "../../../raft/common/encoding/fields.ts";

/** How a value is encoded. */
export const encodings = { v8: 1, le64: 2, bytes: 3 } as const;

/** The types of mutations. */
export const mutationTypes = { set: 1, delete: 2, sum: 3, max: 4, min: 5, setVersionstampedKey: 9 } as const;

/** The statuses of an atomic write. */
export const writeStatuses = { success: 1, checkFailure: 2 } as const;

/** The status of a successful read. */
export const readSuccess = 1;

/**
 * Maximum number of entries that one query may request across all its ranges. This limits the number of keys and CBOR
 * items in an answer.
 */
export const maxQueryEntries = 1000;

/** Maximum number of checks in a write or a query. */
export const maxChecks = 100;

/** Number of bytes that a `setVersionstampedKey` mutation appends to its key. */
export const keySuffixBytes = 22;

/** A condition: the key has this version. */
export interface Check {
  /** The key. */
  readonly key: string;
  /**
   * The expected version. 0 means that the key must be missing. -1 stands for a versionstamp that Balsa never
   * generates, so the check always fails.
   */
  readonly version: number;
}

/** A value. */
export interface KvValue {
  /** The value's bytes. */
  readonly data: Uint8Array;
  /** One of {@link encodings}. */
  readonly encoding: number;
}

/** A change to a key. */
export interface Mutation {
  /** The key. */
  readonly key: string;
  /** The value to set, or the operand of `sum`, `min` or `max`. */
  readonly value: KvValue | null;
  /** One of {@link mutationTypes}. */
  readonly type: number;
  /**
   * The key's expiry time by the caller's clock, in milliseconds since the Unix epoch. 0 means that the key never
   * expires.
   */
  readonly expireAtMs: number;
  /** The minimum allowed sum, as a V8-serialized number; empty for no limit. */
  readonly sumMin: Uint8Array;
  /** The maximum allowed sum, as a V8-serialized number; empty for no limit. */
  readonly sumMax: Uint8Array;
  /** If true, an out-of-range sum is clamped. If false, it makes the write fail. */
  readonly sumClamp: boolean;
}

/** A message for a queue; KV Connect does not support queues. */
export type Enqueue = Record<never, never>;

/** Mutations that are applied atomically if all checks hold. */
export interface AtomicWrite {
  /** The conditions. */
  readonly checks: readonly Check[];
  /** The mutations, in the order of execution. */
  readonly mutations: readonly Mutation[];
  /** Must be empty. */
  readonly enqueues: readonly Enqueue[];
}

/** The result of an {@link AtomicWrite}. */
export interface AtomicWriteOutput {
  /** One of {@link writeStatuses}; 0 if the write was rejected. */
  readonly status: number;
  /** The new version of the written keys, or 0 if the write was not applied. */
  readonly version: number;
}

/** A range of keys. */
export interface ReadRange {
  /** The first key. */
  readonly start: string;
  /** The end, exclusive. */
  readonly end: string;
  /** The maximum number of entries to return. */
  readonly limit: number;
  /** Whether to return the keys in descending order. */
  readonly reverse: boolean;
}

/** Reads several ranges from a single state of the table. */
export interface SnapshotRead {
  /** The ranges. */
  readonly ranges: readonly ReadRange[];
}

/** A key with its value. */
export interface KvEntry {
  /** The key. */
  readonly key: string;
  /** The value's bytes. */
  readonly value: Uint8Array;
  /** One of {@link encodings}. */
  readonly encoding: number;
  /** The version of the write that set this key. */
  readonly version: number;
}

/** The entries of a range. */
export interface ReadRangeOutput {
  /** The entries, in the requested order. */
  readonly values: readonly KvEntry[];
}

/** The result of a {@link SnapshotRead}. */
export interface SnapshotReadOutput {
  /** The entries of each requested range. */
  readonly ranges: readonly ReadRangeOutput[];
  /** Whether the read is linearizable. */
  readonly isStronglyConsistent: boolean;
  /** Always {@link readSuccess}. */
  readonly status: number;
}

/** A key that is watched. */
export interface WatchKey {
  /** The key. */
  readonly key: string;
}

/** Requests the current entries of keys, and an update after each change. */
export interface Watch {
  /** The keys. */
  readonly keys: readonly WatchKey[];
}

/** The state of a watched key. */
export interface WatchKeyOutput {
  /** Whether the key may have changed. */
  readonly changed: boolean;
  /** The key's entry, or null if the key is missing. */
  readonly entry: KvEntry | null;
}

/** The state of all watched keys at one point in time. */
export interface WatchOutput {
  /** Always {@link readSuccess}. */
  readonly status: number;
  /** The state of each key, in the order of the {@link Watch} request. */
  readonly keys: readonly WatchKeyOutput[];
}

/** The result that the table returns for an {@link AtomicWrite}. */
export interface WriteResult extends AtomicWriteOutput {
  /** Why the write was rejected, worded as in denokv; empty if it was not rejected. */
  readonly problem: string;
}

/** Reads ranges of the table. */
export interface TableQuery extends SnapshotRead {
  /**
   * The keys of a watch, each with the version that the watch has already seen. If none of these keys has changed, the
   * answer has no ranges. An empty list disables this check.
   */
  readonly unless: readonly Check[];
}

/** The table's answer to a {@link TableQuery}. */
export interface TableAnswer {
  /**
   * The entries of each requested range. The list is empty if all versions in {@link TableQuery.unless} are still
   * current. If the values do not fit into one answer, only the most recently written values are included. The other
   * entries have an empty value and encoding 0.
   */
  readonly ranges: readonly ReadRangeOutput[];
}

/** Returns the versionstamp of a version. */
export function versionstampOf(version: number): Uint8Array {
  const stamp = new Uint8Array(10);
  for (let at = 7, rest = version; rest > 0; at--, rest = Math.floor(rest / 256)) stamp[at] = rest % 256;
  return stamp;
}

/** Returns -1, which fails every check, for a versionstamp that this store cannot have issued. */
function versionOf(stamp: Uint8Array): number {
  if (stamp.length === 0) return 0;
  if (stamp.length !== 10) throw new ShapeError(`a versionstamp has ${stamp.length} bytes instead of 10`);
  const version = stamp.subarray(0, 8).reduce((sum, byte) => sum * 256 + byte, 0);
  // The npm client, up to version 0.8.1, sends an all-zero versionstamp to check that a key is missing.
  return stamp[8] !== 0 || stamp[9] !== 0 || version > maxCounter ? -1 : version;
}

function versionstamp(number: number): Field<number> {
  const stamp = bytes(number);
  return {
    number,
    initial: () => 0,
    take: (_before, content) => versionOf(stamp.take(noBytes, content)),
    write: (writer, version) => stamp.write(writer, version === 0 ? noBytes : versionstampOf(version)),
  };
}

/** An expiry time field. It decodes -1 as 0, because both mean that the key never expires. */
function expiry(number: number): Field<number> {
  const time = integer(number);
  return { ...time, take: (before, content) => content === -1 ? 0 : time.take(before, content) };
}

const noBytes = new Uint8Array(0);

const check = new Message<Check>({ key: binary(1), version: versionstamp(2) });
const kvValue = new Message<KvValue>({ data: bytes(1), encoding: integer(2) });
const mutation = new Message<Mutation>({
  key: binary(1),
  value: one(2, kvValue),
  type: integer(3),
  expireAtMs: expiry(4),
  sumMin: bytes(5),
  sumMax: bytes(6),
  sumClamp: flag(7),
});
const enqueue = new Message<Enqueue>({});
const readRange = new Message<ReadRange>({ start: binary(1), end: binary(2), limit: integer(3), reverse: flag(4) });
const kvEntry = new Message<KvEntry>({
  key: binary(1),
  value: bytes(2),
  encoding: integer(3),
  version: versionstamp(4),
});
const readRangeOutput = new Message<ReadRangeOutput>({ values: many(1, kvEntry) });
const watchKey = new Message<WatchKey>({ key: binary(1) });
const watchKeyOutput = new Message<WatchKeyOutput>({ changed: flag(1), entry: one(2, kvEntry) });

/** See {@link AtomicWrite}. */
export const atomicWrite: Message<AtomicWrite> = new Message({
  checks: many(1, check),
  mutations: many(2, mutation),
  enqueues: many(3, enqueue),
});

/** See {@link AtomicWriteOutput}. */
export const atomicWriteOutput: Message<AtomicWriteOutput> = new Message({
  status: integer(1),
  version: versionstamp(2),
});

/** See {@link SnapshotRead}. */
export const snapshotRead: Message<SnapshotRead> = new Message({ ranges: many(1, readRange) });

/** See {@link SnapshotReadOutput}. */
export const snapshotReadOutput: Message<SnapshotReadOutput> = new Message({
  ranges: many(1, readRangeOutput),
  isStronglyConsistent: flag(4),
  status: integer(8),
});

/** See {@link Watch}. */
export const watch: Message<Watch> = new Message({ keys: many(1, watchKey) });

/** See {@link WatchOutput}. */
export const watchOutput: Message<WatchOutput> = new Message({ status: integer(1), keys: many(2, watchKeyOutput) });
