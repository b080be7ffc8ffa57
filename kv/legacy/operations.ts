/**
 * The operations that only migrations and stored logs have.
 *
 * @module
 */
import { acquireLock, type LockRequest, requestFields } from "../operations/locks.ts";
import { cheapAndUnordered, type OperationDefinition } from "../operations/operation.ts";
import * as keyVersions from "./key_versions.ts";
import { type IntegerLimits, maxCounter } from "../../raft/common/encoding/fields.ts";

/**
 * Like {@link acquireLock}, for a client of release 0.1, which knows no lock queues. Leaders of 0.3 to 0.15 logged it in
 * place of such a client's `acquireLock`; see invariant 7 in `kv/state/locks.ts`.
 */
export const pollLock: OperationDefinition<LockRequest<"pollLock">> = {
  ...acquireLock,
  kind: "pollLock",
  code: 29,
  leaderOnly: true,
  ...cheapAndUnordered,
  fields: requestFields("pollLock"),
  apply: ({ locks }, it, { sequence, clusterTimeMs }) => locks.poll(it.name, it.leaseMs, sequence, clusterTimeMs),
};

/** Switches the quota from counting the data's encoded size to counting its memory; see `accounting.ts`. Returns 0. */
export interface CountMemory {
  readonly kind: "countMemory";
}

/** See {@link CountMemory}. */
export const countMemory: OperationDefinition<CountMemory> = {
  kind: "countMemory",
  code: 25,
  scope: "store",
  leaderOnly: true,
  verb: "make the quota count memory",
  ...cheapAndUnordered,
  fields: () => ({ kind: "countMemory" }),
  apply({ store }) {
    store.accounting.format.countsMemory = true;
    return 0;
  },
};

const above: IntegerLimits = { name: "above", min: 0, max: maxCounter };

/** Enables monotonic key versions; see `key_versions.ts`. Returns 0. */
export interface KeepVersions {
  readonly kind: "keepVersions";
  /** The versions of new keys start above this version. */
  readonly above: number;
}

/** See {@link KeepVersions}. */
export const keepVersions: OperationDefinition<KeepVersions> = {
  kind: "keepVersions",
  code: 20,
  scope: "store",
  leaderOnly: true,
  verb: "enable monotonic key versions",
  ...cheapAndUnordered,
  fields: (io, it) => ({ kind: "keepVersions", above: io.integer(it.above, above) }),
  apply({ store }, it) {
    keyVersions.keepVersions(store, it.above);
    return 0;
  },
};
