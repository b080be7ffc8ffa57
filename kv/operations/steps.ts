/**
 * The steps of transactions, and the result of each step.
 *
 * @module
 */
import { maxResultBytes, maxResultEntries } from "../limits.ts";
import type { ReadableKeys } from "../state/live_keys.ts";
import type { StepResult } from "../state/results.ts";
import type { Store } from "../state/store.ts";
import {
  type Append,
  append,
  type Delete,
  deleteKey,
  type Increment,
  increment,
  type Put,
  put,
  type PutWithLease,
  putWithLease,
} from "./keys.ts";
import { key, type OperationDefinition, prefix } from "./operation.ts";
import { entryOverheadBytes } from "../state/page_space.ts";
import { pageFields, type RangeQuery, readPage } from "./pages.ts";
import { expire, incrementWithTtl, persist, putKeepingTtl } from "./separate_ttl.ts";
import { type PutWithTtl, putWithTtl } from "./ttl.ts";
import { byteLengthOf, type IntegerLimits, type TextLimits, utf8Bytes } from "../../raft/common/encoding/fields.ts";
import type { Definition, ItemOf } from "../../raft/common/encoding/shape.ts";

/** An unconditional write to one key, as used in transactions. */
export type KeyWrite = Put | Append | Delete | Increment | PutWithLease | PutWithTtl;

const writes = {
  put,
  append,
  deleteKey,
  increment,
  putWithLease,
  putWithTtl,
  expire,
  persist,
  incrementWithTtl,
  putKeepingTtl,
};

/** A step that writes. */
export type WriteStep = ItemOf<typeof writes>;

/** The definitions of all {@link WriteStep}s. */
export const writeSteps: readonly OperationDefinition<WriteStep>[] = Object.values(writes);

/** Reads a key. */
interface GetStep {
  readonly kind: "get";
  readonly key: string;
}

/** A step that reads. It sees the writes of the steps before it. */
export type ReadStep = GetStep | RangeQuery;

/** A step of a transaction. */
export type Step = WriteStep | ReadStep;

/**
 * The prefix of a range counts as a key: an access token must cover it, and its hash tag selects the shard. The client
 * checks that it has a tag.
 */
const rangePrefix: TextLimits = { ...prefix, isKey: true };
const limit: IntegerLimits = { name: "limit", min: 1, max: maxResultEntries };

const get: Definition<GetStep> = {
  kind: "get",
  code: 40,
  fields: (io, it) => ({ kind: "get", key: io.text(it.key, key) }),
};
const range: Definition<RangeQuery> = {
  kind: "range",
  code: 41,
  fields: (io, it) => pageFields(io, it, rangePrefix, limit),
};

/** The definitions of all {@link ReadStep}s. */
export const readSteps = [get, range] as readonly Definition<ReadStep>[];

/** Returns whether a step reads. */
export function isRead(step: { readonly kind: string }): step is ReadStep {
  return step.kind === "get" || step.kind === "range";
}

/** Collects the results of a transaction's steps, within `maxResultBytes` and `maxResultEntries`. */
export class StepResults {
  readonly results: StepResult[] = [];
  #freeBytes = maxResultBytes;
  #freeEntries = maxResultEntries;

  /** Executes a read. Returns false if its result does not fit. A range fits if its first entry does. */
  read(store: ReadableKeys, step: ReadStep): boolean {
    if (step.kind === "get") {
      const { value, version } = store.read(step.key);
      this.results.push({ kind: "get", value, version });
      this.#freeBytes -= byteLengthOf(value);
    } else {
      const limit = Math.max(1, Math.min(step.limit, this.#freeEntries));
      const { entries, cursor } = readPage(store, { ...step, limit }, this.#freeBytes);
      this.results.push({ kind: "range", entries, cursor });
      this.#freeEntries -= entries.length;
      for (const { key, value } of entries) {
        this.#freeBytes -= utf8Bytes(key) + byteLengthOf(value) + entryOverheadBytes;
      }
    }
    return this.#freeBytes >= 0 && this.#freeEntries >= 0;
  }

  /** Adds the result of a write that has just returned `outcome`. */
  wrote(store: Store, step: WriteStep, outcome: number): void {
    this.results.push(resultOf(store, step, outcome));
  }
}

function resultOf(store: Store, { kind, key }: WriteStep, outcome: number): StepResult {
  switch (kind) {
    case "put":
    case "putWithLease":
    case "putWithTtl":
    case "putKeepingTtl":
      return { kind: "put", version: outcome };
    case "append":
      return { kind, version: outcome };
    case "increment":
    case "incrementWithTtl":
      return { kind: "increment", value: outcome, version: store.versionOf(key) };
    case "delete":
      return { kind, existed: outcome === 1 };
    case "expire":
    case "persist":
      return { kind: "expire", existed: outcome === 1 };
  }
}
