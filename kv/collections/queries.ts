/**
 * Reads records by an index, or by their ids.
 *
 * A query reads entries, and then their records together with the catalog. If its index is still ready, the entries were
 * complete; otherwise it starts again. Each record is checked against the query, so an entry that has just moved, or
 * that an edit by hand has left behind, never yields a wrong one.
 *
 * @module
 */
import { readAll, storedOf } from "./attempt.ts";
import { build } from "./builder.ts";
import type { Call } from "./call.ts";
import { type Catalog, findReady } from "./catalog.ts";
import { invalid } from "./errors.ts";
import { type Doc, encode, hasKey, type Index, isTooLong } from "./layout.ts";
import { encodeCursor, pageOf, type Query, type Range, rangeOf } from "./ranges.ts";
import type { RecordPage } from "./types.ts";
import type { Page, RangeEntry } from "../client/mod.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** A query in progress. */
export type Reader = { readonly call: Call; readonly catalog: Catalog };

/** The records of some entries; null for a missing one. */
type Found = (Doc | null)[];

/** See `Collection.getBy`. */
export async function getBy(reader: Reader, name: string, value: unknown): Promise<Doc | null> {
  const { call, catalog: { layout } } = reader;
  for (let lastVersion = 0;;) {
    const index = await indexOf(reader, name);
    const values = index.fields.length === 1 ? [value] : value;
    if (!index.unique || !Array.isArray(values) || values.length !== index.fields.length || values.includes(null)) {
      throw invalid("Cannot call getBy(): it needs a unique index, and no null value for any of its fields; use list");
    }
    const key = layout.prefixOf(index) + encode(values, index.fields);
    if (isTooLong(key)) return null;
    const entry = await call.clerk.getWithVersion(key, call.limits());
    const docs = await readRecords(reader, index, entry.version === 0 ? [] : [String(entry.value)]);
    if (docs === null) continue;
    const [doc = null] = docs;
    if (doc !== null && hasKey(layout.storedEntries([index], doc.id, doc), key)) return doc;
    // Either the value has just moved to another record, or an edit by hand has left the entry behind.
    if (entry.version === 0 || entry.version === lastVersion) return null;
    lastVersion = entry.version;
  }
}

/** See `Collection.list`. */
export async function list(reader: Reader, query: Query): Promise<RecordPage<unknown>> {
  const { call, catalog: { layout } } = reader;
  for (;;) {
    const index = query.index === undefined ? null : await indexOf(reader, query.index);
    const range = pageOf(rangeOf(layout, index, query), query);
    const page = await call.clerk.range({ ...range, ...call.limits() });
    const records = index === null
      ? layout.recordsIn(page.entries).map(({ id, value }) => layout.parse(id, value))
      : await recordsOf(reader, index, range, page);
    if (records !== null) return { records, cursor: encodeCursor(range, page.cursor) };
  }
}

/** See `Collection.count`. */
export async function count(reader: Reader, query: Query): Promise<number> {
  const { call, catalog: { layout } } = reader;
  while (query.index !== undefined) {
    const index = await indexOf(reader, query.index);
    const found = await call.clerk.count({ ...rangeOf(layout, index, query), ...call.limits() });
    if (await readRecords(reader, index, []) !== null) return found;
  }
  // The store's own count would include the keys of nested collections.
  const range = { ...rangeOf(layout, null, query), limit: 10_000 };
  let found = 0;
  for (let cursor: string | null = ""; cursor !== null;) {
    const page: Page<{ key: string }> = await call.clerk.keys({ ...range, cursor, ...call.limits() });
    found += layout.recordsIn(page.entries).length;
    cursor = page.cursor;
  }
  return found;
}

function indexOf({ call, catalog }: Reader, name: unknown): Index | Promise<Index> {
  const definition = catalog.declared.get(name as string);
  if (definition !== undefined) return findReady(catalog.known, definition) ?? build(call, catalog, definition);
  throw invalid(`Cannot run the query: no index is named ${quote(name)}; use one of [${[...catalog.declared.keys()]}]`);
}

/** Returns the records of a page of entries that still belong on it, in order; null if the index is no longer ready. */
async function recordsOf(reader: Reader, index: Index, range: Range, page: Page<RangeEntry>): Promise<Doc[] | null> {
  const { call, catalog: { layout } } = reader;
  const docs = await readRecords(reader, index, page.entries.map(({ value }) => String(value)));
  if (docs === null) return null;
  const rows: { readonly key: string; readonly doc: Doc }[] = [];
  for (const [at, entry] of page.entries.entries()) {
    const doc = docs[at];
    if (!doc) continue;
    const key = layout.storedEntries([index], doc.id, doc).find(({ key }) => isOnPage(key, range, page.cursor))?.key;
    if (key === undefined) continue;
    // Either the record has just moved within the page, or an edit by hand has left the entry behind.
    const isLeftBehind = key !== entry.key && (await readAll(call, [entry.key]))[0]?.version === entry.version;
    if (!isLeftBehind) rows.push({ key, doc });
  }
  return rows.sort((one, other) => (one.key < other.key) === range.reverse ? 1 : -1).map(({ doc }) => doc);
}

/** A record that has moved beyond `lastKey` is left to a later page. */
function isOnPage(key: string, { prefix, from = "", to, reverse }: Range, lastKey: string | null): boolean {
  if (!key.startsWith(prefix) || key < from) return false;
  if (to !== undefined && key >= to) return false;
  return lastKey === null || (reverse ? key >= lastKey : key <= lastKey);
}

/** Returns null if the index is no longer ready, because the entries that were read may then be incomplete. */
async function readRecords({ call, catalog }: Reader, index: Index, ids: string[]): Promise<Found | null> {
  const { layout } = catalog;
  const found = (await readAll(call, [...ids.map((id) => layout.records + id), layout.catalog])).map(storedOf);
  const { indexes } = catalog.adopt(found.pop() ?? null);
  if (!indexes.some(({ tag, ready }) => tag === index.tag && ready)) return null;
  return found.map((stored, at) => stored === null ? null : layout.parse(ids[at] as string, stored));
}
