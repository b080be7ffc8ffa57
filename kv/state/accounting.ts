/**
 * How a store charges and hashes its contents. `store_totals.ts` implements this, and `kv/legacy/accounting.ts` does so
 * for stores of earlier cluster versions. All of it is replicated.
 *
 * @module
 */
import type { Value } from "../values.ts";
import type { BorrowedEntry } from "./entry.ts";
import type { MeasuredKey } from "./key_charges.ts";
import type { StoreHash } from "./store_hash.ts";
import type { Charge } from "./table_charges.ts";

/** What a snapshot records of a store's accounting. Both are true unless it is from an earlier version. */
export interface AccountingFormat {
  readonly isCompact: boolean;
  countsMemory: boolean;
}

/** The sums over a store's entries, and the charges from which they are built. */
export interface Accounting {
  readonly format: AccountingFormat;
  readonly hash: StoreHash;
  /** The memory of all keys and values. */
  readonly memoryBytes: number;
  /** What the quota counts for them. */
  readonly countedBytes: number;
  /** The maximum size of the table of `Deno.openKv`, besides the quota. */
  readonly maxTableBytes: number;
  /** Returns the memory of a table beside the keys. */
  memoryOf(charge: Charge): number;
  /** Returns how much of that memory the quota counts. */
  countedPartOf(tableBytes: number): number;
  /** Returns the quota of a shard with its own setting `ownBytes`, to which its group leaves `sharedBytes`. */
  shardQuota(sharedBytes: number, ownBytes: number): number;
  /** Returns the charge of a key with this value, without its stem. */
  chargeWith(key: MeasuredKey, value: Value): number;
  /** Returns what indexes that gain their first entry or lose their last add. Removed keys must exist. */
  addedByStems(removedKeys: Iterable<string>, addedKeys: Iterable<string>): number;
  /** Returns what {@link countedBytes} would gain if `entry` replaced `previous`. */
  addedBy(key: MeasuredKey, previous: BorrowedEntry | undefined, entry: BorrowedEntry): number;
  /** Returns the size of an entry in a report of sizes. */
  reportedBytesOf(key: MeasuredKey, entry: BorrowedEntry): number;
  /** Called with a new entry before it is stored, while its value is readable. */
  measure(entry: BorrowedEntry): void;
  /** Called before {@link measure} if the entry is `previous` followed by `suffix`. */
  measureAppend(entry: BorrowedEntry, previous: BorrowedEntry, suffix: Value): void;
  /** Counts `entry` instead of `previous`. */
  replace(key: MeasuredKey, previous: BorrowedEntry | undefined, entry: BorrowedEntry | undefined): void;
}
