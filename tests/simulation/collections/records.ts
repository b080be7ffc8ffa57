/**
 * What a collection should do, as functions of a `Map` of records. They know nothing of keys or their encoding.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";

export type Scalar = string | number | boolean | null;
export type Fields = Readonly<Record<string, unknown>>;
export type Doc = Fields & { readonly id: string };
export type Records = ReadonlyMap<string, Doc>;

export interface Definition {
  readonly fields: readonly string[];
  readonly unique: boolean;
}

export interface Query {
  readonly equals: readonly Scalar[];
  readonly from?: Scalar;
  readonly to?: Scalar;
  readonly reverse?: boolean;
  readonly limit?: number;
}

/** Without an index, it selects by id. */
export interface Read {
  readonly kind: "getBy" | "count" | "list";
  readonly index: Definition | null;
  readonly query: Query;
}

/** The field `ttlMs` is also the option of the call. A rename has only the field `to`. */
export interface Write {
  readonly kind: "insert" | "put" | "update" | "delete" | "rename";
  readonly id: string;
  readonly fields: Fields;
}

export type Step = Read | Write;

/** A record in an index. `place` has its values, and then its id. */
export interface Row {
  readonly doc: Doc;
  readonly place: readonly Scalar[];
}

export const isSameIndex = (one: Definition, other: Definition): boolean =>
  one.unique === other.unique && isDeepStrictEqual(one.fields, other.fields);

const typeRank = (value: Scalar): number => ["object", "boolean", "number", "string"].indexOf(typeof value);

function compare(one: Scalar, other: Scalar): number {
  if (one === other) return 0;
  return typeRank(one) - typeRank(other) || (one! < other! ? -1 : 1);
}

/** Compares only as many values as `one` has. */
function compareAll(one: readonly Scalar[], other: readonly Scalar[]): number {
  const at = one.findIndex((value, at) => value !== other[at]);
  return at < 0 ? 0 : compare(one[at]!, other[at]!);
}

function valuesOf(doc: Doc, field: string): Scalar[] {
  if (field === "tags[]") return [...new Set(doc.tags as string[] | undefined)];
  const value = field === "home.city" ? (doc.home as Fields | undefined)?.city : doc[field];
  return [(value ?? null) as Scalar];
}

function tuplesOf(doc: Doc, fields: readonly string[]): Scalar[][] {
  const extend = (tuples: Scalar[][], field: string): Scalar[][] =>
    tuples.flatMap((tuple) => valuesOf(doc, field).map((value) => [...tuple, value]));
  return fields.reduce(extend, [[]]);
}

/** A lone bound selects only values of its type. */
function isWithin(value: Scalar, { from = null, to = null }: Query): boolean {
  if (from !== null && compare(value, from) < 0) return false;
  if (to !== null && compare(value, to) >= 0) return false;
  return (from === null) === (to === null) || typeRank(value) === typeRank(from ?? to);
}

/** Returns the answer to a query of the index with these fields. */
export function select(docs: Iterable<Doc>, fields: readonly string[], query: Query = { equals: [] }): Row[] {
  const rows = [...docs]
    .flatMap((doc) => tuplesOf(doc, fields).map((tuple) => ({ doc, place: [...tuple, doc.id] })))
    .filter(({ place }) => compareAll(query.equals, place) === 0 && isWithin(place[query.equals.length]!, query))
    .sort((one, other) => compareAll(one.place, other.place));
  return query.reverse ? rows.reverse() : rows;
}

/** Returns the ids of the records that share a value of a unique index. */
export function duplicatesIn(records: Records, { fields, unique }: Definition): string[] {
  if (!unique) return [];
  const rows = select(records.values(), fields).filter(({ place }) => !place.includes(null));
  const isTwin = (row: Row, other: Row | undefined): boolean =>
    other !== undefined && compareAll(row.place.slice(0, -1), other.place) === 0;
  return rows.filter((row, at) => isTwin(row, rows[at - 1]) || isTwin(row, rows[at + 1])).map(({ doc }) => doc.id);
}

/** The counter shows an update that is lost or repeated. */
export const updated = (old: Doc, fields: Fields): Doc => ({
  ...old,
  ...fields,
  updates: Number(old.updates ?? 0) + 1,
});

export const migrated = (old: Doc, name: string): Doc => ({ ...old, migrations: `${old.migrations ?? ""}${name} ` });

/** Runs a step, and returns what its call should; "taken" for an insert of an id that is in use. */
export function run(records: Map<string, Doc>, step: Step): unknown {
  if ("query" in step) {
    const docs = select(records.values(), step.index?.fields ?? [], step.query).map(({ doc }) => doc);
    return { getBy: docs[0] ?? null, count: docs.length, list: docs.slice(0, step.query.limit) }[step.kind];
  }
  const { kind, id, fields } = step;
  const old = records.get(id);
  if (kind === "delete") return records.delete(id);
  if (kind === "rename") {
    const to = String(fields.to);
    if (old === undefined) return false;
    return records.set(to, { ...old, id: to }).delete(id);
  }
  if (kind === "insert" && old !== undefined) return "taken";
  if (kind === "update" && old === undefined) return null;
  const doc = kind === "update" ? updated(old!, fields) : { id, ...fields };
  records.set(id, doc);
  return doc;
}
