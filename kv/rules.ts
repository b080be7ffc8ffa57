/**
 * The rules of the state machine that an earlier cluster version lacked. The meaning of a log entry never changes, so
 * a log of such a version is replayed without them. `kv/legacy/versions.ts` says which version has which.
 *
 * @module
 */

/** In the current version, each of these is true. */
export interface Rules {
  /** A key's TTL keeps running while cluster time jumps, as it does after downtime; see `state/expiries.ts`. */
  readonly ttlsCountDowntime: boolean;
  /** Reads and writes treat an expired key as missing, even before it is deleted; see `state/expiries.ts`. */
  readonly hidesExpiredKeys: boolean;
  /** The memory of locks, waiters and leases is limited; see `state/memory.ts`. */
  readonly limitsCoordination: boolean;
  /** A lock's queue may hold a turn for clients that poll; see `state/locks.ts`. */
  readonly hasPollingTurns: boolean;
  /** Idempotency records leave space for other writes, and renewals have none; see `kv/operations/idempotent.ts`. */
  readonly limitsRecords: boolean;
  /** A restore or a recovery repeats no key version that it may have lost; see `Store.versionFloor`. */
  readonly skipsLostVersions: boolean;
  /** The store keeps the indexes of collections; see `state/collections/`. */
  readonly hasCollections: boolean;
  /** A collection deletes no key that is not its own; see `state/collections/mod.ts`. */
  readonly sparesForeignKeys: boolean;
  /** Long integers that only a unique index cannot tell apart are no duplicates; see `state/indexing/long_integers.ts`. */
  readonly comparesAllDigits: boolean;
  /** One walk over the records fills several indexes; see `state/indexing/build.ts`. */
  readonly joinsBuilds: boolean;
  /** Deleting the prefix `NAME/` keeps the queue NAME; see `kv/operations/delete_prefix.ts`. */
  readonly keepsQueues: boolean;
  /** A client's write of an index entry is refused, and never ignored; see `legacy/index_writes.ts`. */
  readonly refusesIndexWrites: boolean;
}
