/**
 * Recognizes the entries of an index by their keys alone; see `state/collections/index_keys.ts`. Replicated, because
 * charges depend on it.
 *
 * @module
 */
import { utf8Bytes } from "../raft/common/encoding/fields.ts";

/** The limits of `NAME` and `TAG`. They bound the stem, of which each leaf has a copy. */
const maxNameBytes = 512;
const maxTagLength = 8;

const slash = 0x2f;

const isTagUnit = (unit: number): boolean => (unit >= 0x30 && unit <= 0x39) || (unit >= 0x61 && unit <= 0x7a);

/**
 * Returns the number of code units in a key's *stem*, `NAME@i/TAG/`, or 0 if it has none. All keys that begin with a
 * stem have that stem.
 */
export function stemLengthOf(key: string): number {
  const nameLength = key.indexOf("@");
  if (nameLength <= 0 || !key.startsWith("i/", nameLength + 1)) return 0;
  const tagStart = nameLength + "@i/".length;
  const lastTagEnd = Math.min(tagStart + maxTagLength, key.length - 1);
  let tagEnd = tagStart;
  while (tagEnd < lastTagEnd && isTagUnit(key.charCodeAt(tagEnd))) tagEnd++;
  if (tagEnd === tagStart || key.charCodeAt(tagEnd) !== slash) return 0;
  return 3 * nameLength <= maxNameBytes || utf8Bytes(key.slice(0, nameLength)) <= maxNameBytes ? tagEnd + 1 : 0;
}
