/**
 * Checks a program's query, and turns it into a plan. A query may come from JSON, so nothing here relies on its types.
 *
 * @module
 */
import { cannotQuery, invalid } from "./errors.ts";
import { byId, type Handle, type Index } from "./handle.ts";
import { entryKeyOf, wholeRangeOf } from "./ranges.ts";
import type { Paging } from "./types.ts";
import { alternativesOf, conditionsOf } from "./where.ts";
import { decodeCursor, encodeCursor, type QueryIdentity } from "../client/index_cursor.ts";
import { maxPageKeys, maxQueryRanges } from "../limits.ts";
import { planSizeProblem } from "../operations/plans.ts";
import { encodeValue, endOfValues, isTooLong, nameProblem } from "../state/collections/index_keys.ts";
import { fieldText } from "../state/collections/refusals.ts";
import { everything, type Plan, type Position, PreparedPlan } from "../state/query/plan.ts";
import { endOfPrefix } from "../values.ts";
import { isRecord } from "../../raft/common/arguments.ts";
import { describeNumber, integerProblem } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

type GivenMembers = Readonly<Record<string, unknown>>;

/** The kinds of the options that select records, which a call checks first. */
export const selectionKinds = {
  index: "string",
  equals: "array",
  from: "unchecked",
  to: "unchecked",
  where: "object",
} as const;

/** The kinds of the options that shape a page. */
export const pageKinds = { select: "strings", after: "object", limit: "number", reverse: "boolean" } as const;

/** The size of a page without a `limit`. */
export const defaultLimit = 100;

/** A program's query, whose options have the right kinds. */
export interface GivenQuery extends Paging {
  readonly index?: unknown;
  readonly equals?: unknown;
  readonly from?: unknown;
  readonly to?: unknown;
  readonly where?: object | null | undefined;
  readonly select?: unknown;
  readonly after?: object | null | undefined;
}

/** A query that comes in pages. */
export interface Pages {
  /** Begins behind the query's cursor. */
  readonly plan: Plan;
  /** Returns the cursor that continues this query, and no other. */
  cursorAfter(last: Position): string;
}

/** Returns the plan for `getBy`; null if no record can have that value. */
export function uniquePlanOf(handle: Handle, name: unknown, value: unknown): Plan | null {
  const index = indexNamed(handle, name);
  const values = index.fields.length === 1 ? [value] : value;
  if (!index.unique || !Array.isArray(values) || values.length !== index.fields.length || values.includes(null)) {
    throw invalid("Cannot call getBy(): it needs a unique index, and no null value for any of its fields; use list");
  }
  const key = encodeAll(values, index.fields);
  return isTooLong(`${key}\0`) ? null : { ...everything, index: index.spec, prefixes: [key], limit: 1 };
}

/** Returns the plan of a query, apart from its cursor. A `limit` of 0 counts; see {@link checkedLimit} for others. */
export function planOf(handle: Handle, query: GivenQuery, limit: number): Plan {
  const index = query.index === undefined ? byId : indexNamed(handle, query.index);
  const { fields } = index;
  // A tenant that is undefined by mistake must not select all of them.
  const equals = "equals" in query ? query.equals : [];
  if (!Array.isArray(equals) || equals.length > fields.length) {
    const names = fields.map(fieldText);
    throw cannotQuery(`equals must be an array of values for the first of the index's fields, [${names}]`);
  }
  const rest = fields.slice(equals.length);
  const prefixes = prefixesOf(equals, fields);
  const [from, to] = index === byId ? idBounds(query) : valueBounds(query, rest);
  // Without a bound, a program would expect the records whose array is empty too.
  const array = rest.slice(to === null ? 0 : 1).find((field) => field.endsWith("[]"));
  if (array !== undefined) throw cannotQuery(`equals must name an element of ${quote(array)}, or from or to bound it`);
  if (prefixes.some((prefix) => isTooLong(prefix + from) || isTooLong(prefix + (to ?? "")))) {
    throw cannotQuery("a value is longer than any that an index can hold");
  }
  const where = query.where ? conditionsOf(query.where as GivenMembers) : [];
  const select = selectionOf((query.select ?? null) as string[] | null);
  const reverse = query.reverse ?? false;
  const plan = { index: index.spec, prefixes, from, to, where, select, reverse, after: null, limit };
  const whole = query.after ? { ...plan, after: positionOf(query.after as GivenMembers, plan, rest) } : plan;
  const isSmall = prefixes.length === 1 && where.length === 0 && select === null;
  const problem = isSmall ? null : planSizeProblem(whole);
  if (problem !== null) throw cannotQuery(problem);
  return whole;
}

/** Returns the size of a page, or throws. */
export function checkedLimit(limit: number): number {
  const problem = integerProblem(limit, { name: "limit", min: 1, max: maxPageKeys });
  if (problem !== null) throw cannotQuery(problem);
  return limit;
}

/** A cursor holds only what follows the prefix, so it cannot name a key of another tenant. */
export function pagesOf(handle: Handle, query: GivenQuery, limit: number): Pages {
  const plan = planOf(handle, query, checkedLimit(limit));
  const cursorAfter = (last: Position): string => encodeCursor(identityOf(handle, plan), last);
  if (!query.cursor) return { plan, cursorAfter };
  if (query.after) throw cannotQuery("it has both after and a cursor; omit after, since the cursor is behind it");
  const index = handle.indexWith(plan.index);
  const last = decodeCursor(identityOf(handle, plan), query.cursor);
  if (last === null || plan.prefixes.every((prefix) => isTooLong(entryKeyOf(index, prefix, last)))) {
    throw cannotQuery(
      "the cursor is malformed, or of another query; repeat the last page's query, or omit the cursor",
    );
  }
  return { plan: continued(handle, plan, last), cursorAfter };
}

/** Returns the plan for what follows a page. */
export function continued(handle: Handle, plan: Plan, last: Position): Plan {
  const { fields, unique } = handle.indexWith(plan.index);
  const key = (plan.prefixes[0] ?? "") + last;
  if (!unique || endOfValues(key, 0, fields.length) < key.length) return { ...plan, after: last };
  // An unfiltered page of a unique index ends with an entry's key, which has no id. It excludes all with those values.
  const { from, to } = plan;
  if (plan.reverse) return { ...plan, after: null, to: to !== null && to < last ? to : last };
  const next = endOfPrefix(last) ?? from;
  return { ...plan, after: null, from: next > from ? next : from };
}

/** Binds a cursor to its query. The size of a page and its fields may change between two pages. */
function identityOf(handle: Handle, plan: Plan): QueryIdentity {
  const index = handle.indexWith(plan.index);
  const identity: unknown[] = [handle.name, plan.index];
  for (const prefix of plan.prefixes) {
    const { from, to } = wholeRangeOf(index, plan, prefix);
    identity.push(prefix, from, to);
  }
  identity.push(plan.reverse, ...plan.where);
  return identity;
}

function indexNamed({ indexes }: Handle, name: unknown): Index {
  const index = indexes.find((index) => index.name === name);
  if (index !== undefined) return index;
  const names = indexes.map(({ name }) => fieldText(name ?? ""));
  throw cannotQuery(`no index is named ${quote(name)}; use one of [${names}]`);
}

/** Returns the part of a key for a value. */
function encode(value: unknown, field: string | undefined): string {
  // A string that is too long to be encoded makes the key too long.
  const part = encodeValue(value) ?? value;
  if (typeof part === "string") return part;
  const advice = "give a string, a number, a boolean or null";
  throw invalid(`Cannot use ${describeNumber(value)} as ${quote(field)} in an index: ${advice}`);
}

/** Returns the part of a key for the values of the first `fields`. */
function encodeAll(values: readonly unknown[], fields: readonly string[]): string {
  let key = "";
  for (let at = 0; at < values.length; at++) key += encode(values[at], fields[at]);
  return key;
}

function prefixesOf(equals: readonly unknown[], fields: readonly string[]): string[] {
  if (!equals.some(isRecord)) return [encodeAll(equals, fields)];
  const choices = Array.from(equals, (given, at) => {
    const values = isRecord(given) ? alternativesOf(given, `${quote(fields[at])} in equals`) : [given];
    return values.map((value) => encode(value, fields[at]));
  });
  const count = choices.reduce((product, { length }) => product * length, 1);
  // The product could exhaust the memory.
  if (count > maxQueryRanges) {
    throw cannotQuery(`equals selects ${count} ranges; use at most ${maxQueryRanges}, or move an "in" to where`);
  }
  if (count === 0) return [];
  return choices.reduce((prefixes, parts) => prefixes.flatMap((one) => parts.map((part) => one + part)), [""]);
}

function idBounds({ from, to = null }: GivenQuery): [string, string | null] {
  const start = from ?? "";
  if (typeof start === "string" && (to === null || typeof to === "string")) return [start, to];
  throw cannotQuery("without an index, from and to are ids; give strings");
}

/** A lone bound selects only values of its type: a record without a time is not "before now". */
function valueBounds({ from = null, to = null }: GivenQuery, [field]: string[]): [string, string | null] {
  if (from === null && to === null) return ["", null];
  if (field === undefined) throw cannotQuery("from and to need a field of the index after those of equals");
  const type = encode(from ?? to, field).charCodeAt(0);
  const start = from === null ? String.fromCharCode(type) : encode(from, field);
  return [start, to === null ? String.fromCharCode(type + 1) : encode(to, field)];
}

function selectionOf(names: readonly string[] | null): string[] | null {
  const path = names?.find((name) => /[.[\]]/.test(name));
  if (path !== undefined) throw cannotQuery(`select has the path ${quote(path)}; select its top-level field`);
  return names && [...new Set(names)];
}

/** Returns the position of the record `after`, in the order of `fields`. */
function positionOf(after: GivenMembers, plan: Plan, fields: readonly string[]): Position | null {
  const { id } = after;
  const problem = nameProblem("the id", id as string);
  if (problem !== null) throw cannotQuery(`after is no record: ${problem}`);
  const given = Object.fromEntries(Object.entries(after).filter(([, value]) => value !== undefined));
  for (const field of fields) {
    const [name = ""] = field.split(/[.[]/);
    // A record that the query has returned would lack the field, which must not count as null.
    const isOmitted = !Object.hasOwn(given, name) && plan.select?.includes(name) === false;
    if (isOmitted) throw cannotQuery(`after lacks ${quote(name)}, which orders the records; add it to select`);
  }
  if (plan.prefixes.length === 0) return null;
  const position = new PreparedPlan(plan).orderOf(id as string, given);
  if (position !== null) return position;
  throw cannotQuery(
    `after has no place in the order of [${fields.map(fieldText)}]; give values that an index can hold`,
  );
}
