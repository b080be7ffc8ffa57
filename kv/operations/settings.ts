/**
 * The operation with which the leader changes the quota of the store.
 *
 * @module
 */
import { maxQuotaBytes } from "../limits.ts";
import { cheapAndUnordered, type OperationDefinition } from "./operation.ts";
import type { IntegerLimits } from "../../raft/common/encoding/fields.ts";

const bytes: IntegerLimits = { name: "bytes", min: 1, max: maxQuotaBytes };

/** Sets the store's quota. Returns 0. */
export interface SetQuota {
  readonly kind: "setQuota";
  /** The maximum total size of all keys and values, in bytes. */
  readonly bytes: number;
}

/** See {@link SetQuota}. */
export const setQuota: OperationDefinition<SetQuota> = {
  kind: "setQuota",
  code: 19,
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
