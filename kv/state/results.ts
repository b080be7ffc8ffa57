/**
 * The outcomes of transactions with results and of writes with idempotency keys, and their encoding. `store.ts` has the
 * other outcomes. The reasons of failures are here, so that a client need not load the store.
 *
 * @module
 */
import {
  largestNumber,
  maxKeyBytes,
  maxResultBytes,
  maxResultEntries,
  maxSmallTransactionOperations,
  maxTransactionOperations,
  maxValueBytes,
} from "../limits.ts";
import { type IntegerLimits, maxCounter, type TextLimits } from "../../raft/common/encoding/fields.ts";
import { type Definition, type ListLimits, OneOf, record } from "../../raft/common/encoding/shape.ts";

/**
 * The reasons why a write to one key can fail. A reason's position in this list is its code on the wire, so add new
 * reasons only at the end.
 */
export const writeFailures = [
  /** A string was appended to bytes, or bytes to a string. */
  "wrongType",
  /** The value would exceed `maxValueBytes`. */
  "valueTooLarge",
  /** The keys and values would exceed the quota, or the store already has `maxLocks` locks or `maxLeases` leases. */
  "storeFull",
  /** The value to increment is not a decimal integer. */
  "notANumber",
  /** The absolute value of the result would exceed 2^48. */
  "outOfRange",
  /** The lease does not exist, has expired or was revoked. */
  "unknownLease",
  /** The lease already has the maximum number of keys. */
  "leaseFull",
] as const;

/** The result of one step of a transaction. `kind` is the kind of the step; every form of a put reports "put". */
export type StepResult =
  /** `version` is the key's new version. */
  | { readonly kind: "put"; readonly version: number }
  | { readonly kind: "append"; readonly version: number }
  /** `value` is the sum. */
  | { readonly kind: "increment"; readonly value: number; readonly version: number }
  | { readonly kind: "delete"; readonly existed: boolean }
  | { readonly kind: "expire"; readonly existed: boolean }
  /** For a missing key, the value is "" and the version is 0. */
  | { readonly kind: "get"; readonly value: string | Uint8Array; readonly version: number }
  /** `cursor` is null unless the range has more keys. */
  | {
    readonly kind: "range";
    readonly entries: readonly {
      readonly key: string;
      readonly value: string | Uint8Array;
      readonly version: number;
    }[];
    readonly cursor: string | null;
  };

/** The result of `txn`. */
export interface TransactionResult {
  /** Whether all comparisons held. */
  readonly succeeded: boolean;
  /** One result for each step of the branch that ran: `then` if the comparisons held, and `else` otherwise. */
  readonly results: readonly StepResult[];
}

/** Returns the number of keys that a `deletePrefix` has deleted. One that stops early adds its `limit` to the result. */
export const deletedBy = (result: number, limit: number): number => result > limit ? result - limit : result;

/** The outcomes that this file defines. */
export type CallOutcome =
  | TransactionResult & { readonly kind: "results" }
  /** The reads of a transaction exceed their limit at this zero-based position. Nothing has changed. */
  | { readonly kind: "resultTooLarge"; readonly position: number }
  /** The request was executed before. `record` holds its fingerprint and its encoded outcome. */
  | { readonly kind: "replayed"; readonly record: string }
  /** The idempotency key was used for a different request. */
  | { readonly kind: "idempotencyKeyReused" };

const version: IntegerLimits = { name: "version", min: 0, max: maxCounter };
const sum: IntegerLimits = { name: "the sum", min: -largestNumber, max: largestNumber };
const position: IntegerLimits = { name: "position", min: 0, max: maxTransactionOperations };
const key: TextLimits = { name: "the key", min: 0, max: maxKeyBytes };
const value: TextLimits = { name: "the value", min: 0, max: maxValueBytes };
/** Leaves space for the cursors and numbers that accompany the keys and values of a result. */
const storedRecord: TextLimits = { name: "the record", min: 0, max: 2 * maxResultBytes };
const entries: ListLimits = { name: "entries", item: "entry", max: maxResultEntries };
const steps: ListLimits = { name: "results", item: "result", max: maxTransactionOperations };

type Definitions<Item extends { readonly kind: string }> = {
  readonly [Kind in Item["kind"]]: Omit<Definition<Extract<Item, { readonly kind: Kind }>>, "kind">;
};

/** Turns a table by kind, which must have every kind, into a list. */
export function listOf<Item extends { readonly kind: string }>(table: Definitions<Item>): Definition<Item>[] {
  return Object.entries(table).map(([kind, rest]) => ({ kind, ...rest as Omit<Definition<Item>, "kind"> }));
}

const entry = record<Extract<StepResult, { kind: "range" }>["entries"][number]>((io, it) => ({
  key: io.text(it.key, key),
  version: io.integer(it.version, version),
  value: io.value(it.value, value),
}));

const stepResult = new OneOf<StepResult>(
  "result of a step",
  listOf<StepResult>({
    put: { code: 1, fields: (io, it) => ({ kind: "put", version: io.integer(it.version, version) }) },
    append: { code: 2, fields: (io, it) => ({ kind: "append", version: io.integer(it.version, version) }) },
    increment: {
      code: 3,
      fields: (io, it) => ({
        kind: "increment",
        value: io.integer(it.value, sum),
        version: io.integer(it.version, version),
      }),
    },
    delete: { code: 4, fields: (io, it) => ({ kind: "delete", existed: io.boolean(it.existed, "existed") }) },
    expire: { code: 5, fields: (io, it) => ({ kind: "expire", existed: io.boolean(it.existed, "existed") }) },
    get: {
      code: 6,
      fields: (io, it) => ({ kind: "get", value: io.value(it.value, value), version: io.integer(it.version, version) }),
    },
    range: {
      code: 7,
      fields: (io, it) => ({
        kind: "range",
        entries: io.list(it.entries, entry, entries),
        cursor: io.textOrNull(it.cursor, key),
      }),
    },
  }),
);

/** The encodings of the {@link CallOutcome}s. */
export const callOutcomes: readonly Definition<CallOutcome>[] = listOf<CallOutcome>({
  results: {
    code: 10,
    fields: (io, it) => ({
      kind: "results",
      succeeded: io.boolean(it.succeeded, "succeeded"),
      results: io.list(it.results, stepResult, steps),
    }),
  },
  resultTooLarge: {
    code: 11,
    fields: (io, it) => ({ kind: "resultTooLarge", position: io.integer(it.position, position) }),
  },
  replayed: {
    code: 12,
    fields: (io, it) => ({ kind: "replayed", record: io.binary(it.record, storedRecord) }),
  },
  idempotencyKeyReused: { code: 13, fields: () => ({ kind: "idempotencyKeyReused" }) },
});

/**
 * The size that is counted for a step or an entry besides its strings, in bytes. It is 64 for each of its CBOR items,
 * which keeps a reply within the limit on items; see `itemBytes` in `kv/operations/answers.ts`.
 */
const elementBytes = 4 * 64;

/** What each further step of a large transaction counts: its memory. Clients send few such transactions in one batch. */
const furtherStepBytes = 64;

/** Returns the approximate size of the results of a transaction, in bytes. Replicated: sessions are limited by it. */
export function bytesOfResults(results: readonly StepResult[]): number {
  const firstSteps = Math.min(results.length, maxSmallTransactionOperations);
  let bytes = elementBytes * (firstSteps + 1) + furtherStepBytes * (results.length - firstSteps);
  for (const result of results) {
    if (result.kind === "get") bytes += result.value.length;
    if (result.kind !== "range") continue;
    for (const { key, value } of result.entries) bytes += key.length + value.length + elementBytes;
  }
  return bytes;
}
