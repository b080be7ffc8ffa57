/**
 * Reads and counts the records of a collection, for queries and for comparisons.
 *
 * @module
 */
import { maxPageKeys, maxSpecBytes } from "../limits.ts";
import { catalogSuffix } from "../state/collections/catalog.ts";
import { childrenOf } from "../state/indexing/children.ts";
import { entriesIn } from "../state/indexing/entries.ts";
import { endOfValues, endsWithId, joined } from "../state/collections/index_keys.ts";
import type { KeptCollection, KeptIndex } from "../state/collections/mod.ts";
import { valueOf } from "../state/entry.ts";
import type { ReadableKeys } from "../state/live_keys.ts";
import { PageBudget } from "../state/query/page_size.ts";
import { endOfPrefix } from "../values.ts";
import type { KvAnswer, RangeEntry } from "./answers.ts";
import { recordsKey } from "./collections.ts";
import { keysAt } from "./lifetime.ts";
import { cursor, from, type KvState, to } from "./operation.ts";
import type { PageSelection } from "./pages.ts";
import type { ReadableState } from "./query.ts";
import { type IntegerLimits, type TextLimits, utf8Bytes } from "../../raft/common/encoding/fields.ts";
import type { Fields } from "../../raft/common/encoding/shape.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

const thresholds = defineThresholds("kvRecords", {
  /** A page ends, even an empty one, once it has skipped this many nested folders or expired records. */
  skipped: { normal: 50_000, tiny: 2 },
  /** The number of keys that a node visits at a time to prepare a count; see {@link isCountPrepared}. */
  preparedKeys: { normal: 200_000, tiny: 16 },
});

/** A range of an index's entries, or of ids. The bounds omit the index's own prefix. */
export interface RecordRange {
  /** `NAME/`. */
  readonly key: string;
  /** The `specOf` an index, or "" for the order of ids. */
  readonly index: string;
  /** The inclusive lower bound. */
  readonly from: string;
  /** The exclusive upper bound, or null if there is none. */
  readonly to: string | null;
}

/** Reads a page of records, one for each entry, or counts the entries. The answer is "range", "count" or "noIndex". */
export interface RecordsQuery extends RecordRange {
  readonly kind: "records";
  /** The `cursor` of the previous page, which is its last entry without the index's prefix; null for the first page. */
  readonly cursor: string | null;
  /** The maximum number of records; 0 counts. */
  readonly limit: number;
  readonly reverse: boolean;
}

const spec: TextLimits = { name: "the index", min: 0, max: maxSpecBytes };
const limit: IntegerLimits = { name: "limit", min: 0, max: maxPageKeys };

/** Visits the fields of a {@link RecordRange}. */
export function rangeFields(io: Fields, it: RecordRange): RecordRange {
  return {
    key: recordsKey(io, it.key),
    index: io.text(it.index, spec),
    from: io.text(it.from, from),
    to: io.textOrNull(it.to, to),
  };
}

/** Visits the fields of a {@link RecordsQuery}. */
export function queryFields(io: Fields, it: RecordsQuery): RecordsQuery {
  const { key, index, from, to } = rangeFields(io, it);
  return {
    kind: "records",
    key,
    index,
    from,
    to,
    cursor: io.textOrNull(it.cursor, cursor),
    limit: io.integer(it.limit, limit),
    reverse: io.boolean(it.reverse, "reverse"),
  };
}

/** The keys that a {@link RecordRange} selects. */
interface RecordKeys {
  /** `NAME/`. */
  readonly records: string;
  readonly collection: KeptCollection | undefined;
  /** Undefined for the order of ids. */
  readonly index: KeptIndex | undefined;
  /** What the bounds omit. */
  readonly base: string;
  readonly from: string;
  readonly until: string;
}

const isWhole = ({ from, to }: RecordRange): boolean => from === "" && to === null;

/** Whether a range has no keys, whatever the store holds. */
export const isEmptyRange = ({ from, to }: RecordRange): boolean => to !== null && to <= from;

/** Returns null if the index is not kept. To count all records, it prefers an index that has one entry for each. */
function sourceOf({ store }: KvState, it: RecordRange, isCount: boolean): RecordKeys | null {
  const collection = store.collections.get(it.key.slice(0, -1));
  const isSuitable = ({ spec, paths }: KeptIndex): boolean =>
    it.index === "" ? isCount && isWhole(it) && paths.every(({ isArray }) => !isArray) : spec === it.index;
  const index = collection?.indexes.find((index) => index.isKept && isSuitable(index));
  if (index === undefined && it.index !== "") return null;
  const base = index?.prefix ?? it.key;
  const until = it.to === null ? endOfPrefix(base) as string : base + it.to;
  return { records: it.key, collection, index, base, from: base + it.from, until };
}

/** Answers a {@link RecordsQuery}. A plan (`kv/state/query/scan.ts`) gives the same page, but takes several times as long. */
export function readRecords(state: ReadableState, it: RecordsQuery): KvAnswer {
  const source = sourceOf(state, it, it.limit === 0);
  if (source === null) return { kind: "noIndex" };
  const { live, history } = state;
  if (it.limit === 0) return { kind: "count", count: countInQuery(state, live, source, isWhole(it)) };
  const { records, index, base } = source;
  let { from, until } = source;
  const cursor = it.cursor === null ? null : base + it.cursor;
  if (cursor !== null && it.reverse && cursor < until) until = cursor;
  if (cursor !== null && !it.reverse && cursor >= from) from = `${cursor}\0`;
  const keys = state.store.entries;
  const found = index === undefined
    ? childrenOf(live, records, from, until, it.reverse)
    : keys[it.reverse ? "rangeBack" : "range"](from, until);
  const entries: RangeEntry[] = [];
  // Each position is given with `base`, which saves cutting it off.
  const page = new PageBudget(it.limit, utf8Bytes(records) - utf8Bytes(base));
  let skipped = 0;
  let last: string | null = null;
  let hasMore = false;
  for (const [foundKey, entry] of found) {
    const key = index === undefined || entry === null ? foundKey : joined(records, valueOf(entry) as string);
    const record = index === undefined ? entry : live.entry(key);
    if (!record) skipped++;
    hasMore = record ? !page.admit(positionOf(source, foundKey, key), record.bytes) : skipped > thresholds.skipped;
    if (hasMore) break;
    if (record) entries.push({ key, version: record.version, value: valueOf(record) });
    // The cursor of a full page is its last entry, so that a comparison can cover exactly that page.
    if (record || !page.isFull) last = foundKey;
  }
  countWork(entries.length + skipped);
  return { kind: "range", entries, cursor: hasMore ? last?.slice(base.length) ?? null : null, index: history.index };
}

/** Returns the key of an entry with the id of its record, which a unique index may omit. */
function positionOf({ records, index, base }: RecordKeys, entryKey: string, recordKey: string): string {
  const omitsId = index?.unique && endOfValues(entryKey, base.length, index.paths.length) === entryKey.length;
  return omitsId ? entryKey + recordKey.slice(records.length) : entryKey;
}

/** Whether a query can be answered at once. If not, this prepares its count a little further. */
export function isCountPrepared(state: KvState, it: RecordsQuery): boolean {
  if (it.limit > 0 || it.index !== "" || !isWhole(it) || sourceOf(state, it, true)?.index !== undefined) return true;
  return state.store.collections.nested.countIn(it.key, thresholds.preparedKeys) !== null;
}

function countInQuery(state: KvState, live: ReadableKeys, source: RecordKeys, isWhole: boolean): number {
  const { store, expiries } = state;
  const { records, index, from, until } = source;
  if (index !== undefined || !isWhole) return count(state, live, source, () => false);
  const expired = expiries.expired(live.expiredByMs ?? 0, expiredCount(state, live, records));
  const stored = store.entries.count(from, until) - (store.collections.nested.countIn(records) ?? 0);
  return stored - expired.filter((key) => key.startsWith(records) && endsWithId(key, records.length)).length;
}

/**
 * Returns null if the index is not kept. As in a query, ids need no declaration; only an empty range asks for one. The
 * count is wrong if the work is exceeded.
 */
export function countInCommand(state: KvState, it: RecordRange, nowMs: number): number | null {
  const source = sourceOf(state, it, true);
  if (source === null) return null;
  if (isEmptyRange(it)) return source.collection === undefined ? null : 0;
  const { work } = state.store.collections;
  work.visit(2);
  return count(state, keysAt(state, nowMs), source, () => work.isExceeded);
}

/** Returns the number of all expired keys, or 0 if none of them can be a record. */
function expiredCount({ expiries }: KvState, { expiredByMs }: ReadableKeys, records: string): number {
  const mayHaveAny = expiredByMs !== undefined && expiries.countIn(records, endOfPrefix(records)) > 0;
  return mayHaveAny ? expiries.countExpired(expiredByMs) : 0;
}

/** Counts the entries of live records. It counts its work too, which each command resets. */
function count(state: KvState, live: ReadableKeys, source: RecordKeys, mustStop: () => boolean): number {
  const { store, expiries } = state;
  const { work } = store.collections;
  const { records, collection, index, from, until } = source;
  const expired = expiredCount(state, live, records);
  let count = 0;
  if (index === undefined) {
    for (const [key, entry] of childrenOf(store, records, from, until)) {
      if (mustStop()) break;
      work.visit(1, entry === null || expired > 0 ? "random" : "sorted");
      if (entry !== null && (expired === 0 || live.versionOf(key) > 0)) count++;
    }
    return count;
  }
  const stored = store.entries.count(from, until);
  if (expired === 0) return stored;
  // Entries have no TTL. So check the record of each, or else subtract the entries of the expired records.
  if (stored <= 4 * expired) {
    for (const [, entry] of store.entries.range(from, until)) {
      if (mustStop()) break;
      work.visit(1);
      if (!expiries.hasExpired(records + valueOf(entry), live.expiredByMs ?? 0)) count++;
    }
    return count;
  }
  work.visit(expired, "sorted");
  for (const key of mustStop() ? [] : expiries.expired(live.expiredByMs ?? 0, expired)) {
    if (store.collections.ownerOf(key)?.name !== collection?.name || !key.startsWith(records)) continue;
    const id = key.slice(records.length);
    const { value } = store.read(key);
    work.parse(key, value);
    if (mustStop()) break;
    const entries = entriesIn(store, [index], key, value)?.[0] ?? [];
    count += entries.filter(({ key }) => key >= from && key < until && store.read(key).value === id).length;
  }
  return stored - count;
}

/** Returns a page of the catalogs whose keys begin with the prefix. */
export function readCatalogs(
  { store, live, history }: ReadableState,
  { prefix, cursor, limit }: Pick<PageSelection, "prefix" | "cursor" | "limit">,
  maxBytes: number,
): KvAnswer {
  const keys = store.collections.names().map((name) => name + catalogSuffix)
    .filter((key) => key.startsWith(prefix) && key > (cursor ?? "") && live.versionOf(key) > 0).sort();
  const entries: RangeEntry[] = [];
  let bytes = 0;
  for (const key of keys.slice(0, limit)) {
    const { value, version } = store.read(key);
    bytes += store.bytesOf(key, value);
    if (bytes > maxBytes && entries.length > 0) break;
    entries.push({ key, version, value });
  }
  const next = entries.length < keys.length ? entries.at(-1)?.key ?? null : null;
  return { kind: "range", entries, cursor: next, index: history.index };
}
