/**
 * Operations with idempotency keys; see `kv/state/idempotency.ts`.
 *
 * @module
 */
import { idempotencyReserveBytes, maxDeletedKeys, maxRetentionMs } from "../limits.ts";
import { idempotencyCharge } from "../state/table_charges.ts";
import type { Outcome } from "../state/store.ts";
import { outcomeShape } from "../state/outcome_encoding.ts";
import { cheapAndUnordered, type KvState, type OperationDefinition } from "./operation.ts";
import type { IntegerLimits, TextLimits } from "../../raft/common/encoding/fields.ts";
import { type ListLimits, OneOf } from "../../raft/common/encoding/shape.ts";
import { fingerprintBytes, forgottenPerKey, recordOf } from "../../raft/rsm/service/idempotency.ts";
import type { CommandContext } from "../../raft/rsm/service/served_machine.ts";

/**
 * Executes an operation unless its idempotency key is known, and stores the outcome. If the key is known, returns the
 * stored outcome, or a failure if the key was used for a different request.
 */
export interface Idempotent<Inner> {
  readonly kind: "idempotent";
  /** The name of the caller's access token, or "" without one. Each owner has its own keys. */
  readonly owner: string;
  /** A hash of the idempotency key, as a Latin-1 string. */
  readonly id: string;
  /** A hash of the request, as a Latin-1 string. */
  readonly fingerprint: string;
  /** The minimum time for which the outcome is stored, in milliseconds. */
  readonly retentionMs: number;
  /** Whether the record may exceed the quota by `idempotencyReserveBytes`, so that a full store can be emptied. */
  readonly usesReserve: boolean;
  /** If true, nothing is stored for a `txn` whose comparisons fail, so that the request can make another attempt. */
  readonly isAttempt: boolean;
  /** The operation. Clients of 0.3.0 may send none, which binds the key to the fingerprint and returns 0. */
  readonly operations: readonly Inner[];
}

const owner: TextLimits = { name: "the owner", min: 0, max: 64 };
const hash = (name: string): TextLimits => ({ name, min: 0, max: fingerprintBytes });
const id = hash("the id");
const request = hash("the fingerprint");
/** The limits of the time for which an idempotency key is stored. */
export const retentionMs: IntegerLimits = { name: "idempotency.retentionMs", min: 1, max: maxRetentionMs };
const single: ListLimits = { name: "operations", item: "operation", max: 1 };

/**
 * The size that is set aside for a record before its operation runs, in bytes. The results of a transaction can be
 * larger, so the store may exceed its quota by the size of one result.
 */
const usualRecordBytes = fingerprintBytes + 16;

const storeFull: Outcome = { kind: "failed", reason: "storeFull" };

/** Returns the definition of {@link Idempotent}, which can wrap the operations in `definitions`. */
export function idempotentOf<Inner extends { readonly kind: string }>(
  definitions: readonly OperationDefinition<Inner, Outcome>[],
): OperationDefinition<Idempotent<Inner>, Outcome> {
  const shape = new OneOf<Inner>("operation", definitions);
  const byKind = new Map(definitions.map((definition) => [definition.kind, definition]));
  return {
    kind: "idempotent",
    code: 33,
    scope: "store",
    verb: "register the idempotency key",
    cost: ({ operations: [inner] }, costs) => inner ? byKind.get(inner.kind)?.cost(inner, costs) ?? 0 : 0,
    claims: ({ operations: [inner] }, claim) => inner ? byKind.get(inner.kind)?.claims(inner, claim) ?? [] : [],
    isLong: ({ operations: [inner] }) => inner ? byKind.get(inner.kind)?.isLong(inner) ?? false : false,
    fields: (io, it) => ({
      kind: "idempotent",
      owner: io.text(it.owner, owner),
      id: io.binary(it.id, id),
      fingerprint: io.binary(it.fingerprint, request),
      retentionMs: io.integer(it.retentionMs, retentionMs),
      usesReserve: io.boolean(it.usesReserve, "usesReserve"),
      isAttempt: io.boolean(it.isAttempt, "isAttempt"),
      operations: io.list(it.operations, shape, single),
    }),
    apply: (state, it, context) =>
      executeOnce(state, it, context, (inner) => byKind.get(inner.kind)?.apply(state, inner, context) ?? 0),
  };
}

function executeOnce<Inner extends { readonly kind: string }>(
  state: KvState,
  it: Idempotent<Inner>,
  { clusterTimeMs }: CommandContext,
  execute: (operation: Inner) => Outcome,
): Outcome {
  const { store, idempotency, cluster } = state;
  const [operation] = it.operations;
  const hasLimits = cluster.rules().limitsRecords;
  const isRenewal = operation?.kind === "renewLock" || operation?.kind === "keepLeaseAlive";
  // A stored answer would confirm a renewal that did not happen.
  if (hasLimits && operation !== undefined && isRenewal) return execute(operation);
  // Keys must be Latin-1 strings. The name of a token needs no escaping.
  const key = it.id.padEnd(fingerprintBytes, "\0") + encodeURIComponent(it.owner);
  const fingerprint = it.fingerprint.padEnd(fingerprintBytes, "\0");
  idempotency.forgetExpired(clusterTimeMs, forgottenPerKey);
  const known = idempotency.recall(key, fingerprint);
  if (known.kind === "reused") return { kind: "idempotencyKeyReused" };
  if (known.kind === "repeated") return operation === undefined ? 0 : { kind: "replayed", record: known.record };

  const { quotaBytes } = store;
  const recordBytes = store.accounting.memoryOf(idempotencyCharge(key, usualRecordBytes));
  if (store.bytes + recordBytes > quotaBytes + (it.usesReserve ? idempotencyReserveBytes : 0)) {
    store.onFull?.();
    return storeFull;
  }
  if (hasLimits && !leavesSpace(state, it.usesReserve)) return storeFull;
  const outcome = operation === undefined ? null : store.withReserve(recordBytes, () => execute(operation));
  if (outcome === null || isFinal(outcome, it.isAttempt)) {
    idempotency.remember(key, recordOf(fingerprint, outcome, outcomeShape), clusterTimeMs + it.retentionMs);
  }
  return outcome ?? 0;
}

/** Bytes that the records may take for each byte that stays free. That is 4/5 of the space that the data leaves. */
const recordBytesPerFreeByte = 4;
/** The same for the records of deletes, locks and leases, which use the reserve: 8/9 of that space. */
const reserveBytesPerFreeByte = 8;
/** In a full store, records that use the reserve are still accepted while all records take this share of the quota. */
const fullStoreRecordShare = 1 / 2;

/** Whether the records leave enough space for writes without an idempotency key. Replicated. */
function leavesSpace(state: KvState, usesReserve: boolean): boolean {
  const { store, idempotency, cluster } = state;
  const maxBytes = maxRecordBytes(state, usesReserve);
  // The records need not be counted if they may fill the whole quota.
  if (maxBytes >= cluster.quotaBytes()) return true;
  const recordBytes = cluster.group?.recordBytes() ?? store.accounting.memoryOf(idempotency.charge);
  return recordBytes <= maxBytes;
}

/** Returns the total size of the records above which a new one is refused. */
function maxRecordBytes({ store, cluster }: KvState, usesReserve: boolean): number {
  const freeBytes = store.quotaBytes - store.bytes;
  if (!usesReserve) return recordBytesPerFreeByte * freeBytes;
  const isFull = freeBytes < idempotencyReserveBytes;
  const fullStoreBytes = isFull ? fullStoreRecordShare * cluster.quotaBytes() : 0;
  return Math.max(reserveBytesPerFreeByte * freeBytes, fullStoreBytes);
}

/** Whether an outcome is the answer to its request. After "storeFull" or "refused", a retry may succeed. */
function isFinal(outcome: Outcome, isAttempt: boolean): boolean {
  if (typeof outcome === "number") return true;
  if (outcome.kind === "results") return outcome.succeeded || !isAttempt;
  return outcome.kind !== "refused" && !("reason" in outcome && outcome.reason === "storeFull");
}

/** Removes up to `limit` idempotency keys whose retention time has ended. Returns their number. */
export interface ExpireIdempotencyKeys {
  readonly kind: "expireIdempotencyKeys";
  readonly limit: number;
}

const limit: IntegerLimits = { name: "limit", min: 1, max: maxDeletedKeys };

/** See {@link ExpireIdempotencyKeys}. */
export const expireIdempotencyKeys: OperationDefinition<ExpireIdempotencyKeys> = {
  kind: "expireIdempotencyKeys",
  code: 34,
  scope: "store",
  leaderOnly: true,
  verb: "expire idempotency keys",
  ...cheapAndUnordered,
  fields: (io, it) => ({ kind: "expireIdempotencyKeys", limit: io.integer(it.limit, limit) }),
  apply: ({ idempotency }, it, { clusterTimeMs }) => idempotency.forgetExpired(clusterTimeMs, it.limit),
};
