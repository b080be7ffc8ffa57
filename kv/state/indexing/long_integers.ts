/**
 * An index holds numbers as 64-bit floats, so integers beyond 2^53 that differ may have the same entry. This tells such
 * a collision from a duplicate. Replicated.
 *
 * @module
 */
import { entriesOf, type Indexer } from "../collections/index_keys.ts";
import { isLongInteger, jsonToken } from "../collections/json_numbers.ts";
import type { KeptIndex } from "../collections/mod.ts";
import { parseRecord } from "./parse.ts";
import type { Store } from "../store.ts";
import type { Value } from "../../values.ts";

/** Two records that have the same entry in a unique index. */
interface Collision {
  readonly index: KeptIndex;
  /** `NAME/`. */
  readonly records: string;
  readonly id: string;
  readonly holder: string;
}

type StoredRecord = { readonly id: string; readonly value: Value };

/** Whether the store reports a collision as one that {@link differInDigits} explains. */
export function isRoundingCollision(store: Store, { index, records, id, holder }: Collision): boolean {
  if (!store.collections.hasRule("comparesAllDigits")) return false;
  const read = (id: string): StoredRecord => ({ id, value: store.read(records + id).value });
  return differInDigits(index, read(id), read(holder));
}

/** Whether two records have no unique value in common once their integers are compared by all digits. */
export function differInDigits(index: Indexer, one: StoredRecord, other: StoredRecord): boolean {
  const keys = exactKeysOf(index, one);
  const otherKeys = exactKeysOf(index, other);
  return keys !== null && otherKeys !== null && keys.isDisjointFrom(otherKeys);
}

/** Returns a record's unique keys as if its long integers were strings; null if the index could not hold those. */
function exactKeysOf(index: Indexer, { id, value }: StoredRecord): Set<string> | null {
  const doc = typeof value === "string" ? parseRecord(value.replace(jsonToken, quoteIfLong), [index]) : null;
  const entries = doc === null ? undefined : entriesOf([index], id, doc)[0];
  return entries === undefined ? null : new Set(entries.filter(({ isUnique }) => isUnique).map(({ key }) => key));
}

/** The NUL keeps the result apart from a record's own string of digits. */
function quoteIfLong(text: string): string {
  return isLongInteger(text) ? `"\\u0000${text}"` : text;
}
