/**
 * The *charge* for each kind of data: the number of bytes of memory that it counts for in the store's quota. Charges
 * decide which writes fail, so all replicas must agree on them. Changing one requires a new cluster version.
 *
 * These invariants make the quota a bound on real memory:
 *
 * 1. **A charge depends only on replicated content**, never on how a replica represents it in memory. For example, one
 *    replica may have built a value by appends, while another read it from a snapshot. Both must refuse the same
 *    writes.
 * 2. **Real memory exceeds the charge by at most an eighth,** plus the objects of a small store (`new_entry.ts`): 24 MiB,
 *    or 768 KiB in a shard. That eighth holds the dead and free bytes of slabs (`packed/packed_map.ts`), and the free
 *    capacity of appended values. Beyond a small store, about a tenth of the charge is on the heap.
 *    `table_charges.ts` names two exceptions.
 * 3. **A charge is at least the encoded size.** So the quota also bounds the size of the snapshot. The size of the
 *    snapshot in turn bounds the size of the log.
 * 4. **Everything that grows with the number of keys is charged**, and the quota is checked before it grows. Any new
 *    table that grows in this way must add its size through `Store.connect`. Locks and leases have allowances of their
 *    own ({@link fitsAllowance}), so that clients can still use them to coordinate the cleanup of a full store.
 * 5. **A write that adds no memory never fails for lack of memory.** So a store above its quota accepts deletes.
 * 6. **A node holds only one copy of the state.** It discards its state before it restores a snapshot
 *    (`StateMachine.discard`). A snapshot in progress releases each leaf as soon as its entries are written
 *    (`OrderedMap.singlePass`).
 *
 * `tests/kv/state/memory_long_test.ts` compares the charges with the memory that V8 really uses.
 *
 * `key_charges.ts` has the charges of keys, and `table_charges.ts` those of the tables beside them.
 *
 * @module
 */
import { fullBudgetsQuotaBytes } from "../limits.ts";
import type { Rules } from "../rules.ts";
import { legacyTextCharge } from "./table_charges.ts";
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

/** The replicated settings of the cluster that a store or a shard is part of. */
export interface ClusterSettings {
  /** The rules under which commands run. */
  rules(): Rules;
  /** The quota in bytes. For a shard, it is the group's quota. */
  quotaBytes(): number;
  /** For a shard: how many shards its group serves, and whether they use at most `bytes` of an allowance. */
  readonly group?: {
    shardCount(): number;
    /** See `GroupState.countsMemory`. */
    countsMemory(): boolean;
    usesAtMost(kind: Allowance, bytes: number): boolean;
    /** The memory of their idempotency records. */
    recordBytes(): number;
    /** Whether all keys with this prefix are in one shard. */
    isInOneShard(prefix: string): boolean;
  };
}

/** Beside a full store, readers may keep old values of this share of the quota, and of so many bytes more. */
const readersShare = 1 / 8;
const readersBytes = 64 * 1024 * 1024;

/**
 * Returns what a store and the old values that its readers keep may take together. With more, a node could exceed the
 * rule of `docs/memory.md`, whether or not it knows the limit of its memory.
 */
export function capacityWithReaders(quotaBytes: number): number {
  return (1 + readersShare) * quotaBytes + readersBytes;
}

/** What has a limit of its own, besides the quota. */
export type Allowance = "locks" | "leases";

/** The memory that locks with their waiters, and leases, may use besides the quota, as fractions of the quota. */
const allowanceShares = { locks: 1 / 8, leases: 1 / 16 };
const minAllowanceBytes = 64 * 1024;

/**
 * Returns whether the locks and waiters, or the leases, may grow from `usedBytes` by `addedBytes`. A shard may use what
 * the other shards leave of the group's allowance, and at least an equal share.
 */
export function fitsAllowance(
  kind: Allowance,
  usedBytes: number,
  addedBytes: number,
  settings: ClusterSettings | undefined,
): boolean {
  if (settings === undefined || !settings.rules().limitsCoordination) return true;
  const { group } = settings;
  const limit = allowanceShares[kind] * Math.min(settings.quotaBytes(), fullBudgetsQuotaBytes);
  if (usedBytes + addedBytes <= Math.max(minAllowanceBytes, limit / (group?.shardCount() ?? 1))) return true;
  return group !== undefined && group.usesAtMost(kind, limit - addedBytes);
}

/**
 * Returns the charge for a lock. The table, the holder, the waiters and the deadline may each have a copy of its name.
 */
export function lockMemory(name: string): number {
  return 4 * legacyTextCharge(name.length, utf8Bytes(name)) + 256;
}

/** The charge for a waiter. It includes a queue, since each waiter may wait for a different lock. */
export const waiterMemory = 512;

/** The charge for a lease, without its keys. */
export const leaseMemory = 384;
