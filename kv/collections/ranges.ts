/**
 * Turns a program's query into a range of keys.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { invalid } from "./errors.ts";
import { encode, type Index, isTooLong, type Layout } from "./layout.ts";
import type { Paging } from "./types.ts";
import type { CallOptions, RangeOptions } from "../client/mod.ts";
import { maxPageKeys } from "../limits.ts";
import { integerProblem } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** A program's query, whose values are not checked yet. */
export type Query = Paging & CallOptions & { readonly [Part in "index" | "equals" | "from" | "to"]?: unknown };

export type Range = RangeOptions & { readonly prefix: string };

const refuse = (problem: string): Error => invalid(`Cannot run the query: ${problem}`);

/** Without an index, the range is one of records. */
export function rangeOf(layout: Layout, index: Index | null, query: Query): Range {
  const fields = index?.fields ?? [];
  // A tenant that is undefined by mistake must not select all of them.
  const equals = "equals" in query ? query.equals : [];
  if (!Array.isArray(equals) || equals.length > fields.length) {
    throw refuse(`equals must be an array of values for the first of the index's fields, [${fields}]`);
  }
  const rest = fields.slice(equals.length);
  const array = rest.find((field) => field.endsWith("[]"));
  if (array !== undefined) throw refuse(`equals must name an element of ${quote(array)}`);
  const prefix = index === null ? layout.records : layout.prefixOf(index) + encode(equals, fields);
  const bounds = index === null ? idBounds(query) : valueBounds(query, rest);
  const range = { prefix, ...Object.fromEntries(bounds.map(([name, bound]) => [name, prefix + bound])) };
  if (Object.values(range).some(isTooLong)) throw refuse("a value is longer than any that an index can hold");
  return range;
}

function idBounds({ from = null, to = null }: Query): [string, unknown][] {
  // The bare prefix is no record, and its empty cursor would mean the first page.
  const bounds = Object.entries({ from: (from ?? "") === "" ? "\0" : from, to }).filter(([, id]) => id !== null);
  if (bounds.every(([, id]) => typeof id === "string")) return bounds;
  throw refuse("without an index, from and to are ids; give strings");
}

/** A lone bound selects only values of its type: a record without a time is not "before now". */
function valueBounds({ from = null, to = null }: Query, fields: string[]): [string, string][] {
  if (from === null && to === null) return [];
  if (fields.length === 0) throw refuse("from and to need a field of the index after those of equals");
  const type = encode([from ?? to], fields).charCodeAt(0);
  const start = from === null ? String.fromCharCode(type) : encode([from], fields);
  const end = to === null ? String.fromCharCode(type + 1) : encode([to], fields);
  return Object.entries({ from: start, to: end });
}

/** A program's cursor holds only what follows the prefix, so it cannot name a key of another tenant. */
export function encodeCursor({ prefix }: Range, key: string | null): string | null {
  return key && Buffer.from(key.slice(prefix.length)).toString("base64url");
}

/** Returns the part of a range that a query's page reads. */
export function pageOf(range: Range, { limit = 100, reverse = false, cursor: given }: Query): Range {
  const cursor = given ? range.prefix + Buffer.from(given, "base64url").toString() : null;
  const isMalformed = cursor !== null && (isTooLong(cursor) || encodeCursor(range, cursor) !== given);
  if (isMalformed) throw refuse("the cursor is malformed; give that of the last page");
  const problem = integerProblem(limit, { name: "limit", min: 1, max: maxPageKeys });
  if (problem !== null) throw refuse(problem);
  return { ...range, limit, reverse, cursor };
}
