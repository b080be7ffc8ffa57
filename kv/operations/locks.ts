/**
 * Operations on locks.
 *
 * @module
 */
import { maxLeaseMs, minLeaseMs } from "../limits.ts";
import { lockName, type OperationDefinition, token } from "./operation.ts";
import type { IntegerLimits } from "../../raft/encoding/fields.ts";

const leaseMs: IntegerLimits = { name: "leaseMs", least: minLeaseMs, most: maxLeaseMs };

/** Acquires a lock if it is free. Returns a fencing token that is greater than all earlier tokens of any lock. */
interface AcquireLock {
  readonly kind: "acquireLock";
  readonly name: string;
  /** How long the lock is held unless it is renewed, in milliseconds of cluster time. */
  readonly leaseMs: number;
}

/** See {@link AcquireLock}. */
export const acquireLock: OperationDefinition<AcquireLock> = {
  kind: "acquireLock",
  code: 9,
  since: 0,
  scope: "keys",
  maxResultBytes: 0,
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
  /** The holder's fencing token. */
  readonly token: number;
}

/** See {@link RenewLock}. */
export const renewLock: OperationDefinition<RenewLock> = {
  kind: "renewLock",
  code: 10,
  since: 0,
  scope: "keys",
  maxResultBytes: 0,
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
  /** The holder's fencing token. */
  readonly token: number;
}

/** See {@link ReleaseLock}. */
export const releaseLock: OperationDefinition<ReleaseLock> = {
  kind: "releaseLock",
  code: 11,
  since: 0,
  scope: "keys",
  maxResultBytes: 0,
  verb: "release lock",
  names: "name",
  fields: (io, it) => ({
    kind: "releaseLock",
    name: io.text(it.name, lockName),
    token: io.integer(it.token, token),
  }),
  apply: ({ locks }, it, { clusterTimeMs }) => locks.release(it.name, it.token, clusterTimeMs),
};
