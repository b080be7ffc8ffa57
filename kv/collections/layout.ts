/**
 * The keys of a collection. **This is a stored format**, number 1: every later release must open it.
 *
 * ```text
 * NAME/ID                 a record: a JSON object, whose key decides its id
 * NAME@i/TAG/VALUES ID    an index entry, without the space; its value is the id. A unique one omits ID
 * NAME@i/TAG/~progress    only while the index is building: {"after": ID, "done": COUNT}
 * NAME@meta/catalog       the indexes; see `catalog.ts`. All else that begins with NAME@ is reserved
 *
 * NAME    1 to 512 bytes, without "@" or a final "/"        ID    1 to 512 bytes, without "/"
 * VALUE   "-#" for null or a missing value | "b0#" | "b1#" | "n" HEX "#" | "s" TEXT "#"
 * HEX     a big-endian float64 with its sign bit set, or all bits inverted if it is negative; without final zeros
 * TEXT    UTF-16 units up to "%" are "%xx", and those from U+D7FF are U+D7FF and "xxxx"
 * ```
 *
 * - Entries sort as their values do, because "#" sorts before every character of a value. No value can end its own
 *   part of a key, and none leaves a lone surrogate, which a key may not have.
 * - A record is a direct child of `NAME/`, and no other key of a collection or a queue is one. So "orgs" never takes a
 *   key of "orgs/acme/users" for a record.
 * - The catalog sorts last, so that an import in key order writes it after the entries.
 *
 * @module
 */
import { invalid } from "./errors.ts";
import { ClerkError, type Value } from "../client/mod.ts";
import { maxKeyBytes } from "../limits.ts";
import { isRecord } from "../../raft/common/arguments.ts";
import { describeNumber, textProblem } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

export type Doc = Record<string, unknown> & { id: string };

/** An index is known by its definition. Its name exists only in the program. */
export interface Definition {
  /** Paths such as "home.city". One that ends with "[]" stands for each distinct element of an array. */
  readonly fields: readonly string[];
  readonly unique: boolean;
}

/** An index in the store. */
export interface Index extends Definition {
  /** Eight random digits of base 36, which no other index ever has. */
  readonly tag: string;
  readonly ready: boolean;
}

/** A key of a record in an index. */
export interface Entry {
  readonly key: string;
  readonly index: Index;
  /** Whether no other record may have this key. As in SQL, values with a null need not be unique. */
  readonly isUnique: boolean;
}

/** With this many, the insert or delete of a record fits into the 120 steps of `job.complete`. */
export const maxEntries = 116;

/** Returns why a string is no name or id, or null. With this limit, the keys of 1,000 records fit into a `getMany`. */
export function nameProblem(name: "the name" | "the id", text: string): string | null {
  const problem = textProblem(text, { name, min: 1, max: 512 });
  if (problem !== null) return problem;
  if (name === "the id") return text.includes("/") ? 'the id has a "/"; encode it, as encodeURIComponent does' : null;
  return /@|\/$/.test(text) ? 'the name has an "@" or a final "/"; remove it' : null;
}

export const isTooLong = (key: string): boolean => textProblem(key, { name: "", min: 0, max: maxKeyBytes }) !== null;

/** The steps of a transaction that entries need. A unique one is also compared. */
const costOf = (entries: readonly Entry[]): number => entries.length + entries.filter((one) => one.isUnique).length;

/** Several times as fast as `flat` and `flatMap`. */
const flatten = <Item>(lists: Item[][]): Item[] => ([] as Item[]).concat(...lists);

export const hasKey = (entries: readonly Entry[], key: string): boolean => entries.some((one) => one.key === key);

/** The keys of one collection. */
export class Layout {
  /** The prefix of the records. */
  readonly records: string;
  /** The prefix of all indexes. */
  readonly indexes: string;
  readonly catalog: string;

  constructor(name: string) {
    this.records = `${name}/`;
    this.indexes = `${name}@i/`;
    this.catalog = `${name}@meta/catalog`;
  }

  prefixOf({ tag }: Index): string {
    return `${this.indexes}${tag}/`;
  }

  /** Returns the records in a page of the prefix {@link records}, each with its id. */
  recordsIn<Found extends { readonly key: string }>(page: readonly Found[]): (Found & { readonly id: string })[] {
    const all = page.map((found) => ({ ...found, id: found.key.slice(this.records.length) }));
    return all.filter(({ id }) => nameProblem("the id", id) === null);
  }

  parse(id: string, stored: Value): Doc {
    const doc = parseObject(stored);
    if (doc !== null) return Object.assign(doc, { id });
    throw new ClerkError("wrongType", `Cannot read ${quote(this.records + id)}: it is no JSON object; correct it`);
  }

  /** Returns a record's entries. Throws if an index cannot hold it, or if they are too many. */
  entriesOf(indexes: readonly Index[], doc: Doc): Entry[] {
    const entries = flatten(indexes.map((index) => this.#entriesIn(index, doc)));
    if (costOf(entries) > maxEntries) throw tooManyEntries(doc);
    return entries;
  }

  /** Returns the entries of a stored record. It may not fit a building index, or any after an edit by hand. */
  storedEntries(indexes: readonly Index[], id: string, doc: object | null): Entry[] {
    const entries: Entry[] = [];
    for (const index of doc === null ? [] : indexes) {
      try {
        const own = this.#entriesIn(index, { ...doc, id });
        if (costOf(entries) + costOf(own) <= maxEntries) entries.push(...own);
      } catch { /* It has no entry in this index. */ }
    }
    return entries;
  }

  #entriesIn(index: Index, doc: Doc): Entry[] {
    let tuples: unknown[][] = [[]];
    for (const field of index.fields) {
      const values = valuesOf(doc, field);
      if (tuples.length * values.length > maxEntries) throw tooManyEntries(doc);
      tuples = flatten(tuples.map((tuple) => values.map((value) => [...tuple, value])));
    }
    return tuples.map((tuple) => {
      const isUnique = index.unique && !tuple.includes(null);
      const key = this.prefixOf(index) + encode(tuple, index.fields) + (isUnique ? "" : doc.id);
      if (!isTooLong(key)) return { key, index, isUnique };
      throw invalid(`Cannot index ${quote(doc.id)}: its ${quote(index.fields)} exceeds 4 KiB; index a hash of it`);
    });
  }
}

function tooManyEntries({ id }: Doc): Error {
  const problem = `it would have more than ${maxEntries} index entries, of which a unique one counts twice`;
  return invalid(`Cannot index ${quote(id)}: ${problem}; shorten its arrays, or prune old indexes`);
}

/** Returns null for anything but a JSON object. */
export function parseObject(stored: Value | null): Record<string, unknown> | null {
  try {
    const parsed = typeof stored === "string" ? JSON.parse(stored) : null;
    return isRecord(parsed) ? parsed : null;
  } catch {
    return null;
  }
}

function valuesOf(doc: Doc, field: string): unknown[] {
  const isArray = field.endsWith("[]");
  let value: unknown = doc;
  for (const name of (isArray ? field.slice(0, -2) : field).split(".")) {
    value = isRecord(value) && Object.hasOwn(value, name) ? value[name] : null;
  }
  return isArray ? [...new Set([value ?? []].flat())] : [value];
}

/** Returns the part of a key for the values of the first `fields`. */
export function encode(values: readonly unknown[], fields: readonly string[]): string {
  // The spread turns a hole into undefined, which is refused.
  return [...values].reduce<string>((text, value, at) => text + encodeValue(value, fields[at]), "");
}

function encodeValue(value: unknown, field: string | undefined): string {
  if (value === null) return "-#";
  if (typeof value === "boolean") return value ? "b1#" : "b0#";
  if (typeof value === "string") return `s${value.replace(/[\0-%\ud7ff-\uffff]/g, escapeUnit)}#`;
  if (typeof value === "number" && !Number.isNaN(value)) return `n${sortableHex(value)}#`;
  const advice = "give a string, a number, a boolean or null";
  throw invalid(`Cannot use ${describeNumber(value)} as ${quote(field)} in an index: ${advice}`);
}

const hex = (value: number | bigint, digits: number): string => value.toString(16).padStart(digits, "0");

const escapeUnit = (unit: string): string =>
  unit <= "%" ? `%${hex(unit.charCodeAt(0), 2)}` : `\ud7ff${hex(unit.charCodeAt(0), 4)}`;

const float = new DataView(new ArrayBuffer(8));

function sortableHex(value: number): string {
  // Adding zero turns -0 into 0.
  float.setFloat64(0, value + 0);
  const flipped = value < 0 ? 2n ** 64n - 1n : 2n ** 63n;
  return hex(float.getBigUint64(0) ^ flipped, 16).replace(/0+$/, "");
}
