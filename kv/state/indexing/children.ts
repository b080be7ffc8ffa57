/**
 * Walks the records of a collection by their ids.
 *
 * @module
 */
import { endsWithId } from "../collections/index_keys.ts";
import type { BorrowedEntry } from "../entry.ts";
import type { ReadableKeys } from "../live_keys.ts";
import { endOfPrefix } from "../../values.ts";

/**
 * Yields the keys of a range below `records`, which is `NAME/`. A key that is no record has the entry null. Of a nested
 * folder, only one key is yielded, however many it has.
 */
export function* childrenOf(
  { entries }: Pick<ReadableKeys, "entries">,
  records: string,
  from: string,
  until: string,
  reverse = false,
): Generator<readonly [key: string, entry: BorrowedEntry | null]> {
  let folder: string | null;
  do {
    folder = null;
    for (const item of reverse ? entries.rangeBack(from, until) : entries.range(from, until)) {
      const [key] = item;
      if (endsWithId(key, records.length)) {
        yield item;
        continue;
      }
      yield [key, null];
      const end = key.indexOf("/", records.length);
      if (end < 0) continue;
      folder = key.slice(0, end + 1);
      if (reverse) until = folder;
      else from = endOfPrefix(folder) as string;
      break;
    }
  } while (folder !== null && from < until);
}
