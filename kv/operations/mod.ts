/**
 * All operations. To add one, define it, add it to the table at the end of this file, and add a method to the Clerk.
 *
 * @module
 */
import { keepVersionsSince, maxLeaseMs, maxStoreBytes, maxTtlMs, minLeaseMs, minTtlMs } from "../limits.ts";
import type { Outcome } from "../state/store.ts";
import { connectWrite } from "./connect.ts";
import { append, deleteKey, deletePrefix, increment, put, putIfVersion, putWithLease, rename } from "./keys.ts";
import { describe, type KvState, lease, lockName, type OperationDefinition, token } from "./operation.ts";
import { transaction } from "./transaction.ts";
import { type IntegerLimits, maxCounter } from "../../raft/encoding/fields.ts";
import { type ItemOf, OneOf } from "../../raft/encoding/shape.ts";
import type { CommandContext, ServiceRequest } from "../../raft/service/protocol.ts";

// Operations on leases.

const ttlMs: IntegerLimits = { name: "ttlMs", least: minTtlMs, most: maxTtlMs };

const unknownLease: Outcome = { kind: "failed", reason: "unknownLease" };

/** Grants a lease. Returns its id. */
interface GrantLease {
  readonly kind: "grantLease";
  /** How long it lasts unless it is renewed, in milliseconds of cluster time. */
  readonly ttlMs: number;
}

const grantLease: OperationDefinition<GrantLease> = {
  kind: "grantLease",
  code: 12,
  verb: "grant a lease",
  fields: (io, it) => ({ kind: "grantLease", ttlMs: io.integer(it.ttlMs, ttlMs) }),
  apply: ({ leases }, it, { sequence, clusterTimeMs }) =>
    leases.grant(sequence, it.ttlMs, clusterTimeMs) ? sequence : { kind: "failed", reason: "storeFull" },
};

/** Renews a lease. Returns 0. */
interface KeepLeaseAlive {
  readonly kind: "keepLeaseAlive";
  readonly lease: number;
}

const keepLeaseAlive: OperationDefinition<KeepLeaseAlive> = {
  kind: "keepLeaseAlive",
  code: 13,
  verb: "keep alive lease",
  names: "lease",
  fields: (io, it) => ({ kind: "keepLeaseAlive", lease: io.integer(it.lease, lease) }),
  apply: ({ leases }, it, { clusterTimeMs }) => leases.keepAlive(it.lease, clusterTimeMs) ? 0 : unknownLease,
};

/** Ends a lease and deletes its keys. Returns their number. */
interface RevokeLease {
  readonly kind: "revokeLease";
  readonly lease: number;
}

const revokeLease: OperationDefinition<RevokeLease> = {
  kind: "revokeLease",
  code: 14,
  verb: "revoke lease",
  names: "lease",
  fields: (io, it) => ({ kind: "revokeLease", lease: io.integer(it.lease, lease) }),
  apply(state, it, { clusterTimeMs }) {
    const keys = state.leases.revoke(it.lease, clusterTimeMs);
    return keys === null ? unknownLease : deleteAll(state, keys);
  },
};

/**
 * Deletes the keys of expired leases, and expired keys of `Deno.openKv`. Returns their number. The leader proposes this when
 * the first of them expires. Proposing it too early or twice is harmless, since cluster time decides what has expired.
 */
interface ExpireLeases {
  readonly kind: "expireLeases";
}

const expireLeases: OperationDefinition<ExpireLeases> = {
  kind: "expireLeases",
  code: 17,
  verb: "end leases",
  fields: () => ({ kind: "expireLeases" }),
  apply(state, _it, { clusterTimeMs }) {
    const keys = state.leases.expire(clusterTimeMs);
    for (const key of keys) state.store.delete(key);
    return keys.length + state.table.deleteExpired(clusterTimeMs);
  },
};

function deleteAll({ store }: KvState, keys: readonly string[]): Outcome {
  for (const key of keys) store.delete(key);
  return keys.length;
}

// Operations on locks.

const leaseMs: IntegerLimits = { name: "leaseMs", least: minLeaseMs, most: maxLeaseMs };

/** Acquires a lock if it is free. Returns its token, which is greater than those of all locks before. */
interface AcquireLock {
  readonly kind: "acquireLock";
  readonly name: string;
  /** How long the lock is held unless it is renewed, in milliseconds of cluster time. */
  readonly leaseMs: number;
}

const acquireLock: OperationDefinition<AcquireLock> = {
  kind: "acquireLock",
  code: 9,
  verb: "acquire lock",
  names: "name",
  fields: (io, it) => ({
    kind: "acquireLock",
    name: io.text(it.name, lockName),
    leaseMs: io.integer(it.leaseMs, leaseMs),
  }),
  apply: ({ locks }, it, { sequence, clusterTimeMs }) => locks.acquire(it.name, it.leaseMs, sequence, clusterTimeMs),
};

/** Renews a lock's lease. Returns 0. */
interface RenewLock {
  readonly kind: "renewLock";
  readonly name: string;
  /** Under which it is held. */
  readonly token: number;
}

const renewLock: OperationDefinition<RenewLock> = {
  kind: "renewLock",
  code: 10,
  verb: "renew lock",
  names: "name",
  fields: (io, it) => ({
    kind: "renewLock",
    name: io.text(it.name, lockName),
    token: io.integer(it.token, token),
  }),
  apply: ({ locks }, it, { clusterTimeMs }) => locks.renew(it.name, it.token, clusterTimeMs),
};

/** Releases a lock. Returns 0. */
interface ReleaseLock {
  readonly kind: "releaseLock";
  readonly name: string;
  /** Under which it is held. */
  readonly token: number;
}

const releaseLock: OperationDefinition<ReleaseLock> = {
  kind: "releaseLock",
  code: 11,
  verb: "release lock",
  names: "name",
  fields: (io, it) => ({
    kind: "releaseLock",
    name: io.text(it.name, lockName),
    token: io.integer(it.token, token),
  }),
  apply: ({ locks }, it, { clusterTimeMs }) => locks.release(it.name, it.token, clusterTimeMs),
};

// The operation that sets the store's quota.

const bytes: IntegerLimits = { name: "bytes", least: 1, most: maxStoreBytes };

/** Sets the store's quota. Returns 0. */
interface SetQuota {
  readonly kind: "setQuota";
  /** Most bytes of all keys and values. */
  readonly bytes: number;
}

export const setQuota: OperationDefinition<SetQuota> = {
  kind: "setQuota",
  code: 19,
  leaderOnly: true,
  verb: "set the quota",
  fields: (io, it) => ({ kind: "setQuota", bytes: io.integer(it.bytes, bytes) }),
  apply({ store }, it) {
    store.quotaBytes = it.bytes;
    return 0;
  },
};

// The operation that ends an old rule.

const above: IntegerLimits = { name: "above", least: 0, most: maxCounter };

/** From now on no key has the same version twice; see `Store.keepVersions`. Returns 0. */
interface KeepVersions {
  readonly kind: "keepVersions";
  /** New keys begin above this version. */
  readonly above: number;
}

const keepVersions: OperationDefinition<KeepVersions> = {
  kind: "keepVersions",
  code: 20,
  leaderOnly: true,
  since: keepVersionsSince,
  verb: "keep versions",
  fields: (io, it) => ({ kind: "keepVersions", above: io.integer(it.above, above) }),
  apply({ store }, it) {
    store.keepVersions(it.above);
    return 0;
  },
};

const all = {
  put,
  append,
  putIfVersion,
  delete: deleteKey,
  transaction,
  deletePrefix,
  increment,
  putWithLease,
  rename,
  acquireLock,
  renewLock,
  releaseLock,
  grantLease,
  keepLeaseAlive,
  revokeLease,
  expireLeases,
  connectWrite,
  setQuota,
  keepVersions,
};

/** An operation with its arguments. */
export type Operation = ItemOf<typeof all>;

const definitions = Object.values(all) as readonly OperationDefinition<Operation>[];
const byKind = new Map(definitions.map((definition) => [definition.kind, definition]));

/** The encoding of operations, the checks of their arguments, and their keys. */
export const operations: OneOf<Operation> = new OneOf<Operation>("operation", definitions);

/** Executes an operation; returns its outcome. */
export function execute(state: KvState, operation: Operation, context: CommandContext): Outcome {
  const definition = byKind.get(operation.kind);
  if (definition === undefined) throw new Error(`no operation is called ${operation.kind}`);
  return definition.apply(state, operation, context);
}

/** Returns why a client's request is refused; null if it is not. Clients must not do what leaders do by themselves. */
export function rejectInternalOperation(request: ServiceRequest<Operation, unknown>): string | null {
  if (request.kind !== "execute" || request.command.kind === "open" || request.command.kind === "tokens") return null;
  const refused = request.command.commands.find((one) => one !== null && byKind.get(one.kind)?.leaderOnly);
  return refused ? `only the leader may ${operationText(refused)}` : null;
}

/** Describes an operation for messages that begin with "Cannot". */
export function operationText(operation: Operation): string {
  return describe(byKind.get(operation.kind) ?? {}, operation);
}
