/**
 * The accounting of stores before cluster version 12. A key is charged 144 bytes, plus the key and the value as V8 would
 * hold them. Until the command `countMemory` (cluster version 7), the quota counts their encoded size instead, and
 * ignores the other tables.
 *
 * @module
 */
import { binaryOverheadBytes, keyOverheadBytes } from "../limits.ts";
import type { Value } from "../values.ts";
import type { Accounting, AccountingFormat } from "../state/accounting.ts";
import { type BorrowedEntry, isBinary } from "../state/entry.ts";
import type { MeasuredKey } from "../state/key_charges.ts";
import type { ClusterSettings } from "../state/memory.ts";
import { StoreHash } from "../state/store_hash.ts";
import { type Charge, legacyTextCharge } from "../state/table_charges.ts";
import { continueLegacy, legacyOf } from "./measure.ts";
import { byteLengthOf } from "../../raft/common/encoding/fields.ts";

type MaybeEntry = BorrowedEntry | undefined;

/** Keeps today's totals beside its own, so that the switch only drops this object, however large the store is. */
export class LegacyAccounting implements Accounting {
  readonly format: AccountingFormat = { isCompact: false, countsMemory: false };
  readonly hash = new StoreHash((entry) => legacyOf(entry).hash);
  readonly maxTableBytes = 2 * 1024 ** 3;
  memoryBytes = 0;
  #encodedBytes = 0;
  readonly #totals: Accounting;
  readonly #group: ClusterSettings["group"];

  /** The store must be empty. A shard counts as its group does. */
  constructor(totals: Accounting, group: ClusterSettings["group"]) {
    this.#totals = totals;
    this.#group = group;
  }

  get #countsMemory(): boolean {
    return this.#group?.countsMemory() ?? this.format.countsMemory;
  }

  get countedBytes(): number {
    return this.#countsMemory ? this.memoryBytes : this.#encodedBytes;
  }

  memoryOf({ legacy }: Charge): number {
    return legacy;
  }

  countedPartOf(tableBytes: number): number {
    return this.#countsMemory ? tableBytes : 0;
  }

  shardQuota(sharedBytes: number, ownBytes: number): number {
    return Math.min(sharedBytes, ownBytes);
  }

  chargeWith(key: MeasuredKey, value: Value): number {
    return chargeOfSizes(key, typeof value !== "string", value.length, byteLengthOf(value), this.#countsMemory);
  }

  addedByStems(): number {
    return 0;
  }

  addedBy(key: MeasuredKey, previous: MaybeEntry, entry: BorrowedEntry): number {
    return chargeOf(key, entry, this.#countsMemory) - chargeOf(key, previous, this.#countsMemory);
  }

  reportedBytesOf(key: MeasuredKey, entry: BorrowedEntry): number {
    return chargeOf(key, entry, false);
  }

  /** The entry's slab must have the measure, because the value of a deleted entry cannot be read. */
  measure(entry: BorrowedEntry): void {
    legacyOf(entry);
  }

  measureAppend(entry: BorrowedEntry, previous: BorrowedEntry, suffix: Value): void {
    entry.legacy = continueLegacy(legacyOf(previous), suffix);
  }

  replace(key: MeasuredKey, previous: MaybeEntry, entry: MaybeEntry): void {
    this.#totals.replace(key, previous, entry);
    if (previous !== undefined) this.#count(key, previous, -1);
    if (entry !== undefined) this.#count(key, entry, 1);
  }

  #count(key: MeasuredKey, entry: BorrowedEntry, sign: 1 | -1): void {
    this.hash.add(key.hash, entry, sign);
    this.memoryBytes += sign * chargeOf(key, entry, true);
    this.#encodedBytes += sign * chargeOf(key, entry, false);
  }
}

function chargeOf(key: MeasuredKey, entry: MaybeEntry, countsMemory: boolean): number {
  if (entry === undefined) return 0;
  return chargeOfSizes(key, isBinary(entry), legacyOf(entry).length, entry.bytes, countsMemory);
}

function chargeOfSizes(
  key: MeasuredKey,
  isBinary: boolean,
  length: number,
  bytes: number,
  countsMemory: boolean,
): number {
  if (!countsMemory) return keyOverheadBytes + key.bytes + bytes;
  const valueCharge = isBinary ? bytes + binaryOverheadBytes : legacyTextCharge(length, bytes);
  return keyOverheadBytes + legacyTextCharge(key.text.length, key.bytes) + valueCharge;
}
