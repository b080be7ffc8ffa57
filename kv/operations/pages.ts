/**
 * Reads keys in order, one page at a time. Queries and transactions share this code.
 *
 * @module
 */
import { type BorrowedEntry, isLongText, valueForReply, valueOf, withLongText } from "../state/entry.ts";
import type { ReadableKeys } from "../state/live_keys.ts";
import { entryOverheadBytes, PageSpace } from "../state/page_space.ts";
import { endOfPrefix } from "../values.ts";
import type { RangeAnswer, RangeEntry } from "./answers.ts";
import { hasExpiredKeys } from "./lifetime.ts";
import { cursor, from, type KvState, to } from "./operation.ts";
import { type IntegerLimits, type TextLimits, utf8Bytes } from "../../raft/common/encoding/fields.ts";
import type { Fields } from "../../raft/common/encoding/shape.ts";

/** A selection of keys, ordered by their UTF-16 code units. */
export interface KeySelection {
  /** The prefix that all keys must have. */
  readonly prefix: string;
  /** The inclusive lower bound. */
  readonly from: string;
  /** The exclusive upper bound, or null if there is no upper bound. */
  readonly to: string | null;
}

/** Returns an upper bound on the number of expired keys that each range skips at a time. */
export function skipBounds(state: KvState, ranges: readonly KeySelection[], atMs: number): number[] {
  if (!hasExpiredKeys(state, atMs)) return [];
  const expired = state.expiries.countExpired(atMs);
  return ranges.map((range) => Math.min(expired, state.expiries.countIn(...boundsOf(range))));
}

/** Selects a page of a range. */
export interface PageSelection extends KeySelection {
  /** The `cursor` of the previous page; null for the first page. */
  readonly cursor: string | null;
  /** The maximum number of keys in the page. A page is also limited in bytes. */
  readonly limit: number;
  /** Whether to return the keys in descending order. */
  readonly reverse: boolean;
  /** Whether to omit the values. */
  readonly keysOnly: boolean;
}

/** Reads a page of a range, as a query or in a transaction. The whole page shows the store at one point in time. */
export interface RangeQuery extends PageSelection {
  /** The kind of query. */
  readonly kind: "range";
}

/** Visits the fields of a {@link RangeQuery}. */
export function pageFields(io: Fields, it: PageSelection, prefix: TextLimits, limit: IntegerLimits): RangeQuery {
  return {
    kind: "range",
    prefix: io.text(it.prefix, prefix),
    from: io.text(it.from, from),
    to: io.textOrNull(it.to, to),
    cursor: io.textOrNull(it.cursor, cursor),
    limit: io.integer(it.limit, limit),
    reverse: io.boolean(it.reverse, "reverse"),
    keysOnly: io.boolean(it.keysOnly, "keysOnly"),
  };
}

/** Selects a page of the keys and folders directly under a prefix. */
export interface ListSelection extends Pick<PageSelection, "prefix" | "cursor" | "limit" | "keysOnly"> {
  /** The string that ends the name of a folder. */
  readonly separator: string;
}

/** What a page is read from: one store, or several shards. */
export interface OrderedKeys {
  readonly entries: Omit<ReadableKeys["entries"], "count">;
}

type StorePage = Pick<RangeAnswer, "entries" | "cursor">;

/**
 * Returns the inclusive lower and exclusive upper bound of a selection. The upper bound is undefined if there is none.
 */
export function boundsOf({ prefix, from, to }: KeySelection): [from: string, until: string | undefined] {
  const lower = from > prefix ? from : prefix;
  const end = endOfPrefix(prefix);
  return [lower, to === null ? end : lesserBound(to, end)];
}

/** Returns the lesser of two upper bounds. Undefined means unbounded. */
function lesserBound(bound: string, other: string | undefined): string {
  return other === undefined || bound < other ? bound : other;
}

function ownEntryOf(key: string, entry: BorrowedEntry): RangeEntry {
  return { key, version: entry.version, value: valueOf(entry) };
}

/** Returns an entry of a page that is encoded and then dropped. */
export function replyEntryOf(key: string, entry: BorrowedEntry): RangeEntry {
  const { version } = entry;
  return isLongText(entry) ? withLongText({ key, version }, entry) : { key, version, value: valueForReply(entry) };
}

/** Returns a page of at most `maxBytes`, but with at least one entry unless the range is empty. */
export function readPage(
  store: OrderedKeys,
  selection: PageSelection,
  maxBytes: number,
  readEntry = ownEntryOf,
): StorePage {
  const { limit, keysOnly, reverse, cursor } = selection;
  let [from, until] = boundsOf(selection);
  if (cursor !== null && reverse) until = lesserBound(cursor, until);
  // The smallest string greater than a key is the key followed by NUL.
  if (cursor !== null && !reverse && cursor >= from) from = `${cursor}\0`;
  const entries: RangeEntry[] = [];
  const space = new PageSpace(maxBytes);
  for (const [key, entry] of reverse ? store.entries.rangeBack(from, until) : store.entries.range(from, until)) {
    space.add(key, keysOnly ? 0 : entry.bytes);
    if (isFull(entries, limit, space.isExceeded)) return { entries, cursor: entries.at(-1)?.key ?? null };
    entries.push(keysOnly ? { key, version: entry.version, value: "" } : readEntry(key, entry));
  }
  return { entries, cursor: null };
}

/**
 * Like {@link readPage}, but all keys that have the separator after the prefix are replaced by their *folder*: an entry
 * with version 0, whose key ends with the first such separator. A folder costs one lookup, however many keys it has.
 */
export function readList(store: OrderedKeys, selection: ListSelection, maxBytes: number): StorePage {
  const { prefix, separator, cursor, limit, keysOnly } = selection;
  const folderOf = (key: string): string | null => {
    const at = key.startsWith(prefix) ? key.indexOf(separator, prefix.length) : -1;
    return at < 0 ? null : key.slice(0, at + separator.length);
  };
  const after = (key: string): string | undefined => {
    const folder = folderOf(key);
    return folder === null ? `${key}\0` : endOfPrefix(folder);
  };
  const until = endOfPrefix(prefix);
  const entries: RangeEntry[] = [];
  let bytes = 0;
  // Access tokens are checked against the prefix, so a cursor must not give access to keys outside the prefix.
  let from = cursor === null || cursor < prefix ? prefix : after(cursor);
  while (from !== undefined) {
    const [first] = store.entries.range(from, until);
    if (first === undefined) break;
    const [key, entry] = first;
    const folder = folderOf(key);
    const hasValue = !keysOnly && folder === null;
    bytes += utf8Bytes(folder ?? key) + (hasValue ? entry.bytes : 0) + entryOverheadBytes;
    if (isFull(entries, limit, bytes > maxBytes)) return { entries, cursor: entries.at(-1)?.key ?? null };
    if (hasValue) entries.push(replyEntryOf(key, entry));
    else entries.push({ key: folder ?? key, version: folder === null ? entry.version : 0, value: "" });
    from = after(key);
  }
  return { entries, cursor: null };
}

/** Whether a page ends before the next entry. A page has at least one entry, whatever its size. */
function isFull({ length }: readonly RangeEntry[], limit: number, exceedsBytes: boolean): boolean {
  if (length === limit) return true;
  return exceedsBytes && length > 0;
}
