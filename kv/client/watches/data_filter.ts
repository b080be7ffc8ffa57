/**
 * Keeps the internal keys of collections out of the reads that take a prefix for a program's data: JSON reads, mirrors
 * and event streams. Plain reads return every key.
 *
 * @module
 */
import { folderOfEntry, isInternal, mayBeInternal } from "../../state/collections/internal_keys.ts";
import type { Page } from "../options.ts";
import type { RangeEntry } from "../../operations/answers.ts";

/** No collection has an "@" in its name. So a prefix with one has no internal keys, or asks for them. */
export const hidesInternalKeys = (prefix: string): boolean => !prefix.includes("@");

/** Removes the internal keys from a page. If it ends within an index, the cursor skips the rest of that index. */
export function pageOfData({ entries, cursor, index }: Page<RangeEntry>, reverse: boolean): Page<RangeEntry> {
  const data = entries.filter(({ key, value }) => !isInternal(key, value));
  const last = entries.at(-1);
  const folder = cursor === null || last === undefined ? null : folderOfEntry(last.key, last.value);
  if (folder === null) return { entries: data, cursor, index };
  // After its folder, the key of an entry goes on with an ASCII character.
  return { entries: data, cursor: reverse ? folder : `${folder}\u0080`, index };
}

/** Selects the changes of one watch. */
export class DataFilter {
  /** The reported keys that only their value tells from internal ones. A deletion has no value. */
  readonly #lookalikes = new Set<string>();

  /** Whether to report an entry of a snapshot, or a change. A deletion has version 0. */
  admits({ key, value, version }: RangeEntry): boolean {
    if (!mayBeInternal(key)) return true;
    if (version === 0) return this.#lookalikes.delete(key);
    if (!isInternal(key, value)) this.#lookalikes.add(key);
    return this.#lookalikes.has(key);
  }
}
