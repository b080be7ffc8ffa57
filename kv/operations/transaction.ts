/**
 * Transactions: several writes that are applied atomically, depending on comparisons.
 *
 * @module
 */
import { maxTransactionOperations } from "../limits.ts";
import type { NumericOutcome, Store, StoreChanges, StoreEntry } from "../state/store.ts";
import { lockQueuesSince } from "../version.ts";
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
import { type Lifetime, lifetimeOf, setLifetime } from "./lifetime.ts";
import { key, type KvState, lockName, type OperationDefinition, token, value, version } from "./operation.ts";
import { type PutWithTtl, putWithTtl } from "./ttl.ts";
import { type Value, valuesEqual } from "../values.ts";
import { type Definition, type ListLimits, OneOf } from "../../raft/encoding/shape.ts";
import { ShapeError } from "../../raft/encoding/fields.ts";
import type { CommandContext } from "../../raft/service/served_machine.ts";

/** An unconditional write to one key, as used in transactions. */
export type KeyWrite = Put | Append | Delete | Increment | PutWithLease | PutWithTtl;

const keyWrites: readonly OperationDefinition<KeyWrite>[] = [
  put,
  append,
  deleteKey,
  increment,
  putWithLease,
  putWithTtl,
];
const keyWriteShape: OneOf<KeyWrite> = new OneOf<KeyWrite>("operation of a transaction", keyWrites);
const byKind = new Map(keyWrites.map((definition) => [definition.kind, definition]));

/** The key has this version. A missing key has version 0. */
interface VersionIs {
  readonly kind: "version";
  readonly key: string;
  readonly version: number;
}

/** The key exists and has this value. A string never equals bytes. */
interface ValueIs {
  readonly kind: "value";
  readonly key: string;
  readonly value: Value;
}

/** The lock is held under this fencing token, at the cluster time of the transaction. */
interface LockIsHeld {
  readonly kind: "lock";
  readonly lock: string;
  readonly token: number;
}

/** A condition of a transaction. */
export type Comparison = VersionIs | ValueIs | LockIsHeld;

const versionIs: Definition<VersionIs> = {
  kind: "version",
  code: 1,
  fields: (io, it) => ({ kind: "version", key: io.text(it.key, key), version: io.integer(it.version, version) }),
};
const valueIs: Definition<ValueIs> = {
  kind: "value",
  code: 2,
  fields: (io, it) => ({ kind: "value", key: io.text(it.key, key), value: io.value(it.value, value) }),
};
const lockIsHeld: Definition<LockIsHeld> = {
  kind: "lock",
  code: 3,
  since: lockQueuesSince,
  fields: (io, it) => ({ kind: "lock", lock: io.text(it.lock, lockName), token: io.integer(it.token, token) }),
};

/** The definitions of all comparisons. */
export const comparisonDefinitions = [versionIs, valueIs, lockIsHeld] as readonly Definition<Comparison>[];
const comparisonShape: OneOf<Comparison> = new OneOf<Comparison>("comparison", comparisonDefinitions);

/**
 * Executes the writes in `then` if all comparisons hold, and the writes in `else` otherwise. Changes nothing if a write
 * fails. Returns 1 if the comparisons held, otherwise 0.
 */
export interface Transaction {
  /** The kind of operation. */
  readonly kind: "transaction";
  /** The conditions. `comparisons`, `then` and `else` have at most `maxTransactionOperations` items in total. */
  readonly comparisons: readonly Comparison[];
  /** The writes to execute, in order, if all comparisons hold. */
  readonly then: readonly KeyWrite[];
  /** The writes to execute, in order, if any comparison fails. */
  readonly else: readonly KeyWrite[];
}

const list = (name: string, item: string): ListLimits => ({ name, item, most: maxTransactionOperations });
const compareLimits = list("compare", "comparison");
const thenLimits = list("then", "operation");
const elseLimits = list("else", "operation");

/** See {@link Transaction}. */
export const transaction: OperationDefinition<Transaction> = {
  kind: "transaction",
  code: 5,
  since: 0,
  scope: "keys",
  maxResultBytes: 0,
  verb: "run the transaction",
  fields(io, it) {
    const comparisons = io.list(it.comparisons, comparisonShape, compareLimits);
    const then = io.list(it.then, keyWriteShape, thenLimits);
    const otherwise = io.list(it.else, keyWriteShape, elseLimits);
    const count = comparisons.length + then.length + otherwise.length;
    if (count > maxTransactionOperations) {
      throw new ShapeError(
        `the transaction has ${count} comparisons and operations; use at most ${maxTransactionOperations}`,
      );
    }
    return { kind: "transaction", comparisons, then, else: otherwise };
  },
  apply: transact,
};

/**
 * Executes a transaction. If a write fails, undoes the earlier writes in reverse order, so that the transaction changes
 * nothing.
 */
function transact(state: KvState, it: Transaction, context: CommandContext): NumericOutcome {
  const { store } = state;
  const { deletedVersion } = store;
  const holds = it.comparisons.every((comparison) => isTrue(state, comparison, context));
  const changesBefore = store.changes?.count ?? 0;
  const undo: { readonly key: string; readonly entry: StoreEntry | undefined; readonly lifetime: Lifetime }[] = [];
  for (const write of holds ? it.then : it.else) {
    const entry = store.entry(write.key);
    const lifetime = lifetimeOf(state, write.key);
    const outcome = byKind.get(write.kind)?.apply(state, write, context);
    if (typeof outcome === "object" && outcome.kind === "failed") {
      for (const step of undo.reverse()) {
        store.undo(step.key, step.entry);
        setLifetime(state, step.key, step.lifetime);
      }
      store.deletedVersion = deletedVersion;
      store.changes?.rollBack(changesBefore);
      return { kind: "operationFailed", position: undo.length, reason: outcome.reason };
    }
    undo.push({ key: write.key, entry, lifetime });
  }
  if (store.changes !== null) mergeChanges(store, store.changes, changesBefore, undo);
  return holds ? 1 : 0;
}

/**
 * Rewrites the changes that watches will see. If the transaction wrote a key several times, watches see only one change
 * to that key. They see none if the key's entry ends up unchanged.
 */
function mergeChanges(
  store: Store,
  changes: StoreChanges,
  changesBefore: number,
  undo: readonly { readonly key: string; readonly entry: StoreEntry | undefined }[],
): void {
  const before = new Map<string, StoreEntry | undefined>();
  for (const { key, entry } of undo) {
    if (!before.has(key)) before.set(key, entry);
  }
  if (before.size === undo.length) return;
  changes.rollBack(changesBefore);
  for (const [key, was] of before) {
    const entry = store.entry(key);
    if (entry !== was) changes.changed(key, entry);
  }
}

function isTrue({ store, locks }: KvState, comparison: Comparison, { clusterTimeMs }: CommandContext): boolean {
  if (comparison.kind === "lock") return locks.held(comparison.lock, clusterTimeMs)?.token === comparison.token;
  const entry = store.entry(comparison.key);
  return comparison.kind === "version"
    ? (entry?.version ?? 0) === comparison.version
    : entry !== undefined && valuesEqual(entry.value, comparison.value);
}
