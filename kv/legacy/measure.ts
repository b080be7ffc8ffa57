/**
 * Serves stores, snapshots and backups from before cluster version 12, which hash a value with FNV-1a, and charge text
 * by its UTF-16 code units. An entry keeps its measure, so that an append or a deletion need not read the value.
 *
 * @module
 */
import { isAscii } from "node:buffer";
import { continueHash, emptyHash, type Value } from "../values.ts";
import { type BorrowedEntry, isBinary, type LegacyMeasure, storedOf, valueOf } from "../state/entry.ts";

const empty: LegacyMeasure = { hash: emptyHash, length: 0 };

/** Returns the measure of an entry. A borrowed one must be valid, unless it is from a legacy store. */
export function legacyOf(entry: BorrowedEntry): LegacyMeasure {
  return entry.legacy ??= continueLegacy(empty, unitsOf(entry));
}

/** Returns the measure of a value after an append. */
export function continueLegacy({ hash, length }: LegacyMeasure, suffix: Value): LegacyMeasure {
  return { hash: continueHash(hash, suffix), length: length + suffix.length };
}

/** The bytes of ASCII are its code units, and V8 reads them twice as fast. */
function unitsOf(entry: BorrowedEntry): Value {
  const stored = storedOf(entry);
  return typeof stored === "string" || isBinary(entry) || isAscii(stored) ? stored : valueOf(entry);
}
