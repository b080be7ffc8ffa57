/**
 * Builds values, mutations and writes for the tests of this folder.
 *
 * @module
 */
import type { ConnectStore } from "../../../kv/connect/calls.ts";
import {
  type AtomicWrite,
  type Check,
  encodings,
  type KvValue,
  type Mutation,
  mutationTypes,
  type ReadRange,
  type TableAnswer,
  type TableQuery,
  type WriteResult,
  writeStatuses,
} from "../../../kv/state/open_kv/messages.ts";
import type { Store } from "../../../kv/state/store.ts";
import { ConnectTable } from "../../../kv/state/open_kv/table.ts";
import { inspect } from "node:util";
import { deserialize, serialize } from "node:v8";

const none = new Uint8Array(0);

/** Returns a string as a value with the `bytes` encoding. */
export function bytesOf(text: string): KvValue {
  return { data: new TextEncoder().encode(text), encoding: encodings.bytes };
}

/** A value as V8 serializes it. */
export function v8(value: unknown): KvValue {
  return { data: new Uint8Array(serialize(value)), encoding: encodings.v8 };
}

/** A `Deno.KvU64`. */
export function u64(value: bigint): KvValue {
  const data = new Uint8Array(8);
  new DataView(data.buffer).setBigUint64(0, value, true);
  return { data, encoding: encodings.le64 };
}

/** A mutation, with Deno's defaults for the other fields. */
export function mutation(
  type: keyof typeof mutationTypes,
  key: string,
  value: KvValue | null = null,
  more: Partial<Mutation> = {},
): Mutation {
  const rest = { expireAtMs: 0, sumMin: none, sumMax: none, sumClamp: false, ...more };
  return { type: mutationTypes[type], key, value, ...rest };
}

/** An atomic write. */
export function write(mutations: readonly Mutation[], checks: readonly Check[] = []): AtomicWrite {
  return { checks, mutations, enqueues: [] };
}

/** A table without a cluster. */
export class LocalTable implements ConnectStore {
  table = new ConnectTable();
  sequence = 0;
  /** Cluster time. */
  nowMs = 1_000_000;

  write(write: AtomicWrite): Promise<WriteResult> {
    return Promise.resolve(this.table.write(write, { sequence: ++this.sequence, clusterTimeMs: this.nowMs }));
  }

  read(query: TableQuery): Promise<TableAnswer> {
    return Promise.resolve(this.table.read(query));
  }

  /** Applies mutations. Returns the version, "check failed", or the reason for the rejection. */
  do(mutations: readonly Mutation[], checks: readonly Check[] = [], store?: Store): number | string {
    const context = { sequence: ++this.sequence, clusterTimeMs: this.nowMs };
    const { status, version, problem } = this.table.write(write(mutations, checks), context, store);
    return status === writeStatuses.checkFailure ? "check failed" : status === 0 ? problem : version;
  }

  /**
   * Returns all keys with their versions and values. Bytes are decoded as UTF-8; V8 values are formatted with
   * `inspect`.
   */
  all(range: Partial<ReadRange> = {}): readonly string[] {
    const { ranges } = this.table.read({
      ranges: [{ start: "", end: "\xff", limit: 1000, reverse: false, ...range }],
      unless: [],
    });
    return ranges.flatMap(({ values }) =>
      values.map(({ key, version, value, encoding }) => `${key}@${version}=${shown({ data: value, encoding })}`)
    );
  }
}

function shown({ data, encoding }: KvValue): string {
  if (encoding === encodings.bytes) return new TextDecoder().decode(data);
  if (encoding === encodings.v8) return inspect(deserialize(data));
  return `u64 ${new DataView(data.buffer, data.byteOffset).getBigUint64(0, true)}`;
}
