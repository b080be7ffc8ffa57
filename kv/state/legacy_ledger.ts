/**
 * Serves stores before cluster version 12. Their members may run release 0.16, so they must refuse the same writes, and
 * reach the same hash. A key is charged 144 bytes, plus the key and the value as V8 would hold them. Replicated.
 *
 * @module
 */
import { binaryOverheadBytes, keyOverheadBytes } from "../limits.ts";
import type { Value } from "../values.ts";
import { type BorrowedEntry, isBinary } from "./entry.ts";
import type { MeasuredKey } from "./key_charges.ts";
import { legacyOf } from "./legacy_measure.ts";
import { StoreHash } from "./store_hash.ts";
import { legacyTextCharge } from "./table_charges.ts";
import { utf8Bytes } from "../../raft/common/encoding/fields.ts";

/** The totals of a store that is not compact. */
export class LegacyLedger {
  readonly hash = new StoreHash(false);
  /** What the quota limits if the store counts memory. */
  memoryBytes = 0;
  /** What it limits otherwise. */
  encodedBytes = 0;

  /** Adds an entry. If `sign` is -1, subtracts it instead. */
  count(key: MeasuredKey, entry: BorrowedEntry, sign: 1 | -1): void {
    this.hash.add(key.hash, entry, sign);
    this.memoryBytes += sign * legacyChargeOf(key, entry, true);
    this.encodedBytes += sign * legacyChargeOf(key, entry, false);
  }
}

/** Returns the charge of a key with an entry; 0 for none. */
export function legacyChargeOf(key: MeasuredKey, entry: BorrowedEntry | undefined, countsMemory: boolean): number {
  if (entry === undefined) return 0;
  return chargeOf(key, isBinary(entry), legacyOf(entry).length, entry.bytes, countsMemory);
}

/** Returns the charge of a key with a value. */
export function legacyChargeWith(key: MeasuredKey, value: Value, countsMemory: boolean): number {
  const isText = typeof value === "string";
  return chargeOf(key, !isText, value.length, isText ? utf8Bytes(value) : value.length, countsMemory);
}

function chargeOf(key: MeasuredKey, isBinary: boolean, length: number, bytes: number, countsMemory: boolean): number {
  if (!countsMemory) return keyOverheadBytes + key.bytes + bytes;
  const valueCharge = isBinary ? bytes + binaryOverheadBytes : legacyTextCharge(length, bytes);
  return keyOverheadBytes + legacyTextCharge(key.text.length, key.bytes) + valueCharge;
}
