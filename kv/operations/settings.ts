/**
 * Operations that the leader uses to change the replicated settings of the store: the quota, how usage is measured
 * against the quota, and whether key versions are monotonic.
 *
 * @module
 */
import { maxQuotaBytes, maxStoreBytes } from "../limits.ts";
import { compactSince, countMemorySince, keepVersionsSince } from "../version.ts";
import { cheapAndUnordered, type OperationDefinition } from "./operation.ts";
import { type IntegerLimits, maxCounter } from "../../raft/common/encoding/fields.ts";

const bytes: IntegerLimits = { name: "bytes", min: 1, max: maxQuotaBytes };

/** Sets the store's quota. Returns 0. */
export interface SetQuota {
  readonly kind: "setQuota";
  /** The maximum total size of all keys and values, in bytes. */
  readonly bytes: number;
}

/** Returns the first cluster version that allows a quota. */
export function sinceOfQuota(quotaBytes: number): number {
  return quotaBytes > maxStoreBytes ? compactSince : 0;
}

/** See {@link SetQuota}. */
export const setQuota: OperationDefinition<SetQuota> = {
  kind: "setQuota",
  code: 19,
  since: 0,
  scope: "store",
  leaderOnly: true,
  verb: "set the quota",
  ...cheapAndUnordered,
  fields: (io, it) => ({ kind: "setQuota", bytes: io.integer(it.bytes, bytes) }),
  apply({ store }, it) {
    store.setQuota(it.bytes);
    return 0;
  },
};

/**
 * Switches the quota from counting the data's encoded size to counting its memory use; see `kv/state/memory.ts`.
 * Returns 0.
 */
export interface CountMemory {
  readonly kind: "countMemory";
}

/** See {@link CountMemory}. */
export const countMemory: OperationDefinition<CountMemory> = {
  kind: "countMemory",
  code: 25,
  since: countMemorySince,
  scope: "store",
  leaderOnly: true,
  verb: "make the quota count memory",
  ...cheapAndUnordered,
  fields: () => ({ kind: "countMemory" }),
  apply({ store }) {
    store.countMemory();
    return 0;
  },
};

const above: IntegerLimits = { name: "above", min: 0, max: maxCounter };

/**
 * Enables monotonic key versions: a key that is deleted and created again never repeats a version. See
 * `Store.keepVersions`. Returns 0.
 */
export interface KeepVersions {
  readonly kind: "keepVersions";
  /** The versions of new keys start above this version. */
  readonly above: number;
}

/** See {@link KeepVersions}. */
export const keepVersions: OperationDefinition<KeepVersions> = {
  kind: "keepVersions",
  code: 20,
  since: keepVersionsSince,
  scope: "store",
  leaderOnly: true,
  verb: "enable monotonic key versions",
  ...cheapAndUnordered,
  fields: (io, it) => ({ kind: "keepVersions", above: io.integer(it.above, above) }),
  apply({ store }, it) {
    store.keepVersions(it.above);
    return 0;
  },
};
