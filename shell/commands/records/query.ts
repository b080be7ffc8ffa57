/**
 * Turns the words and flags of `collections NAME` into a query of the library, which checks and runs it.
 *
 * @module
 */
import { ClerkError, longIntegerProblem, parseJson, parseObject } from "../../../kv/internal.ts";
import {
  Call,
  CollectionError,
  type Found,
  type GivenQuery,
  type Handle,
  openByIndex,
  openStored,
  pagesOf,
  planOf,
  runQuery,
  storedHandle,
} from "../../../kv/internal_collections.ts";
import type { Flags } from "../../common/command.ts";
import { CommandFailed, UsageError } from "../../common/failure.ts";
import { renderLine } from "../../common/render.ts";
import { call, type ShellContext } from "../../common/session.ts";

/** A query, and the collection that it reads. */
export interface StoredQuery {
  readonly handle: Handle;
  readonly query: GivenQuery;
}

/** A word `field=value`. */
export interface FieldValue {
  readonly field: string;
  readonly text: string;
  readonly value: unknown;
}

const pageRecords = 1000;

/** Reads a word `field=value`. */
export function fieldValueOf(word: string): FieldValue {
  const [, field, text = ""] = /^([^=]+)=(.*)$/s.exec(word) ?? [];
  if (field === undefined) throw new UsageError(`Cannot query by ${JSON.stringify(word)}: write field=value`);
  return { field, text, value: valueOf(text) };
}

/** A value that an index can hold may be written as JSON. Anything else is a string. */
function valueOf(text: string): unknown {
  const value = parseJson(text);
  if (typeof value === "number") checkNumbers(text);
  return value === null || ["string", "number", "boolean"].includes(typeof value) ? value : text;
}

/** Refuses JSON whose rounded numbers would select other records. */
function checkNumbers(json: string): void {
  const reason = longIntegerProblem(json);
  if (reason !== null) throw new UsageError(`Cannot run the query: ${reason}`);
}

/** Opens the collection, and finds the index that the command line means. */
export async function queryOf(
  context: ShellContext,
  flags: Flags,
  name: string,
  given: readonly FieldValue[],
): Promise<StoredQuery> {
  const named = flags.list("index");
  if (given.length > 0 && flags.has("equals")) throw new UsageError("Cannot use --equals with field=value; use one");
  const needsIndex = (given.length > 0 ? ["from", "to"] : ["equals"]).find((flag) => flags.has(flag));
  if (needsIndex !== undefined && named === undefined) {
    throw new UsageError(`Cannot use --${needsIndex} here without --index; give the fields of an index`);
  }
  const isIndexed = named !== undefined || given.length > 0;
  const bound = (text: string | null): unknown => text !== null && isIndexed ? valueOf(text) : text;
  const cursor = flags.text("cursor");
  const query: GivenQuery = {
    equals: flags.has("equals") ? parseJson(flags.text("equals")) : [],
    from: bound(flags.text("from")),
    to: bound(flags.text("to")),
    where: objectOf(flags, "where"),
    select: flags.list("select"),
    // The cursor of a query is behind its --after.
    after: cursor === null ? objectOf(flags, "after") : undefined,
    reverse: flags.isSet("reverse"),
    cursor: cursor?.replace(/^c(?=.)/, ""),
  };
  if (!Array.isArray(query.equals)) {
    throw new UsageError(`Cannot use that --equals: give a JSON array, as in '["red"]'`);
  }
  for (const flag of ["equals", "where"]) checkNumbers(flags.text(flag) ?? "");
  const handle = await open(context, name, named ?? given.map(({ field }) => field));
  return { handle, query: isIndexed ? { ...query, ...indexFor(handle, named, given) } : query };
}

function objectOf(flags: Flags, flag: string): object | undefined {
  const object = flags.has(flag) ? parseObject(flags.text(flag)) : undefined;
  if (object !== null) return object;
  throw new UsageError(`Cannot use that --${flag}: give a JSON object, as in '{"id":"ada"}'`);
}

async function open(context: ShellContext, name: string, fields: readonly string[]): Promise<Handle> {
  const { clerk } = context;
  const declared = await call(context, "scan", "", async (options) => {
    try {
      return await openStored(clerk, name, options);
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      if (error.code === "forbidden") return await openByIndex(clerk, name, fields, options);
      if (error.code !== "crossShard") throw error;
      throw new UsageError(`Cannot query ${JSON.stringify(name)}: on shards, a collection's name needs a hash tag`);
    }
  });
  if (declared !== null) return declared;
  // Records may have been put before any program has declared their collection.
  const handle = storedHandle(clerk, name, []);
  if (await countOf(context, { handle, query: {} }) > 0) return handle;
  throw new CommandFailed(`Cannot query ${JSON.stringify(name)}: there is no such collection; see: collections`);
}

const withoutBrackets = (field: string): string => field.replace(/\[\]$/, "");

/** Returns the named index, or else the shortest one that begins with the given fields, in any order. */
function indexFor(handle: Handle, named: readonly string[] | undefined, given: readonly FieldValue[]): GivenQuery {
  const values = new Map(given.map(({ field, value }) => [withoutBrackets(field), value]));
  const wanted = named?.map(withoutBrackets).join();
  const index = handle.indexes.toSorted((a, b) => a.fields.length - b.fields.length).find(({ fields }) => {
    const names = fields.map(withoutBrackets);
    if (names.slice(0, given.length).filter((name) => values.has(name)).length < given.length) return false;
    if (wanted !== undefined) return names.join() === wanted;
    // A further array would omit the records in which it is empty.
    return !fields.slice(given.length).some((field) => field.endsWith("[]"));
  });
  if (index !== undefined) {
    const equals = index.fields.slice(0, given.length).map((field) => values.get(withoutBrackets(field)));
    return { index: index.name, ...given.length > 0 && { equals } };
  }
  const needs = [
    ...named === undefined ? [] : [`has the fields ${named.join()}`],
    ...given.length === 0 ? [] : [`begins with ${given.map(({ field }) => field).join()}`],
  ];
  const names = handle.indexes.map(({ name }) => name).join(" or ");
  const advice = names === "" ? "filter with --where" : `use ${names}, or filter with --where`;
  throw new CommandFailed(
    renderLine(`Cannot query ${JSON.stringify(handle.name)}: no ready index ${needs.join(" and ")}; ${advice}`),
  );
}

/** Counts the records of a query. */
export async function countOf(context: ShellContext, { handle, query }: StoredQuery): Promise<number> {
  return (await run(context, handle, checked(() => planOf(handle, query, 0)))).count;
}

/** Passes up to `limit` records to `onPage`. Returns the `--cursor` for the rest, if the limit has ended them. */
export async function readPages(
  context: ShellContext,
  { handle, query }: StoredQuery,
  limit: number,
  onPage: (entries: Found["entries"]) => void,
): Promise<string | null> {
  for (let next = query, remaining = limit; !context.output.isClosed;) {
    const { plan, cursorAfter } = checked(() => pagesOf(handle, next, Math.min(remaining, pageRecords)));
    const { entries, cursor } = await run(context, handle, plan);
    if (entries.length > 0) onPage(entries);
    if (cursor === null) break;
    remaining -= entries.length;
    // A letter comes first, so that no cursor looks like a number or a flag.
    if (remaining <= 0) return `c${cursorAfter(cursor)}`;
    next = { ...query, after: undefined, cursor: cursorAfter(cursor) };
  }
  return null;
}

function run(context: ShellContext, handle: Handle, plan: ReturnType<typeof planOf>): Promise<Found> {
  return call(context, "scan", "", (options) => runQuery(new Call(context.clerk, options), handle, plan));
}

/** A query that the library refuses is wrong usage. */
function checked<Result>(plan: () => Result): Result {
  try {
    return plan();
  } catch (error) {
    throw error instanceof CollectionError ? new UsageError(error.message) : error;
  }
}
