/**
 * The operation and the query that implement `Deno.openKv` (see `kv/connect/`). They use a table that is separate from
 * the store's keys.
 *
 * @module
 */
import {
  type AtomicWrite,
  type Check,
  keySuffixBytes,
  type KvEntry,
  type KvValue,
  maxChecks,
  maxQueryEntries,
  type Mutation,
  type ReadRange,
  type ReadRangeOutput,
  type TableAnswer,
  type TableQuery,
  writeStatuses,
} from "../state/open_kv/messages.ts";
import type { OperationDefinition } from "./operation.ts";
import { type Definition, type ListLimits, record } from "../../raft/common/encoding/shape.ts";
import { type IntegerLimits, maxCounter, ShapeError, type TextLimits } from "../../raft/common/encoding/fields.ts";

const number = (name: string, min = 0, max = Number.MAX_SAFE_INTEGER): IntegerLimits => ({ name, min, max });
const bytes = (name: string, max: number): TextLimits => ({ name, min: 0, max });
const list = (item: string, max: number): ListLimits => ({ name: `${item}s`, item, max });

/** A key has at most 2,048 bytes. The exclusive end of a range may need one more byte. */
const key = bytes("the key", 2_049);
const value = bytes("the value", 64 * 1024);
const version = number("the version", -1, maxCounter);
const encoding = number("the encoding", 0, 3);
const checks = list("check", maxChecks);
const mutations = list("mutation", 1_000);
const ranges = list("range", 32);
const entries = list("entry", maxQueryEntries);

const check = record<Check>((io, it) => ({ key: io.binary(it.key, key), version: io.integer(it.version, version) }));

const noValue: KvValue = { data: new Uint8Array(0), encoding: 0 };

const mutation = record<Mutation>((io, it) => {
  const { data, encoding: encodedAs } = it.value ?? noValue;
  const changed = io.binary(it.key, key);
  const found = { data: io.bytes(data, value), encoding: io.integer(encodedAs, encoding) };
  return {
    key: changed,
    value: found.encoding === 0 && found.data.length === 0 ? null : found,
    type: io.integer(it.type, number("the type", 0, 255)),
    expireAtMs: io.integer(it.expireAtMs, number("expireAtMs")),
    sumMin: io.bytes(it.sumMin, value),
    sumMax: io.bytes(it.sumMax, value),
    sumClamp: io.boolean(it.sumClamp, "sumClamp"),
  };
});

/** An atomic write. Returns the version of the keys that it wrote. */
export interface ConnectWrite extends Omit<AtomicWrite, "enqueues"> {
  readonly kind: "connectWrite";
}

/** See {@link ConnectWrite}. */
export const connectWrite: OperationDefinition<ConnectWrite> = {
  kind: "connectWrite",
  code: 18,
  scope: "store",
  verb: "write to the Deno.openKv table",
  cost: (_, { state: { table, ttlNowMs } }) => Math.min(table.expiryBatch, table.countExpired(ttlNowMs)),
  claims: () => [],
  isLong: () => false,
  fields: (io, it) => ({
    kind: "connectWrite",
    checks: io.list(it.checks, check, checks),
    mutations: io.list(it.mutations, mutation, mutations),
  }),
  apply({ table, store }, it, context) {
    const { status, version, problem } = table.write(it, context, store);
    if (problem !== "") return { kind: "refused", message: problem };
    return status === writeStatuses.success ? version : { kind: "checkFailed" };
  },
};

const readRange = record<ReadRange>((io, it) => ({
  start: io.binary(it.start, key),
  end: io.binary(it.end, key),
  limit: io.integer(it.limit, number("limit", 1, entries.max)),
  reverse: io.boolean(it.reverse, "reverse"),
}));

/** Reads ranges of the table. */
export interface ConnectQuery extends TableQuery {
  /** The kind of query. */
  readonly kind: "connect";
}

/** The definition of a {@link ConnectQuery}. */
export const connectQuery: Definition<ConnectQuery> = {
  kind: "connect",
  code: 8,
  fields(io, it) {
    const wanted = io.list(it.ranges, readRange, ranges);
    const total = wanted.reduce((sum, { limit }) => sum + limit, 0);
    if (total > maxQueryEntries) {
      throw new ShapeError(`the limits of the ranges add up to ${total}; use at most ${maxQueryEntries}`);
    }
    return { kind: "connect", ranges: wanted, unless: io.list(it.unless, check, checks) };
  },
};

/** A stored key can be longer than a key in a request, because a write may append a versionstamp to it. */
const storedKey = bytes("the key", key.max + keySuffixBytes);

const entry = record<KvEntry>((io, it) => ({
  key: io.binary(it.key, storedKey),
  value: io.bytes(it.value, value),
  encoding: io.integer(it.encoding, encoding),
  version: io.integer(it.version, version),
}));

const range = record<ReadRangeOutput>((io, it) => ({ values: io.list(it.values, entry, entries) }));

/** The entries of the ranges. */
export interface ConnectAnswer extends TableAnswer {
  /** The kind of answer. */
  readonly kind: "connect";
}

/** The definition of a {@link ConnectAnswer}. */
export const connectAnswer: Definition<ConnectAnswer> = {
  kind: "connect",
  code: 7,
  fields: (io, it) => ({ kind: "connect", ranges: io.list(it.ranges, range, ranges) }),
};
