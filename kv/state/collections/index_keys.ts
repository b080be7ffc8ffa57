/**
 * The keys of a collection. Replicated, and **a stored format**, number 1: every later release must open it.
 *
 * ```text
 * NAME/ID                 a record: a JSON object, whose key decides its id
 * NAME@i/TAG/VALUES ID    an index entry, without the space; its value is the id. A unique one omits ID
 * NAME@meta/catalog       the indexes; see `catalog.ts`
 * NAME@meta/progress      only while an index is building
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
 *
 * @module
 */
import { maxKeyBytes, maxRecordEntries, maxRecordEntriesLength } from "../../limits.ts";
import type { Value } from "../../values.ts";
import { textProblem, utf8Bytes } from "../../../raft/common/encoding/fields.ts";

/** An index is known by its definition. Its name exists only in the program. */
export interface Definition {
  /** Paths such as "home.city". One that ends with "[]" stands for each distinct element of an array. */
  readonly fields: readonly string[];
  readonly unique: boolean;
}

/** A definition, prepared for {@link entriesOf}. */
export interface Indexer {
  /** What the keys of its entries begin with. */
  readonly prefix: string;
  readonly paths: readonly { readonly names: readonly string[]; readonly isArray: boolean }[];
  readonly unique: boolean;
}

/** A key of a record in an index. */
export interface IndexEntry {
  readonly key: string;
  /** Whether no other record may have this key. As in SQL, values with a null need not be unique. */
  readonly isUnique: boolean;
}

/** A parsed record. */
export type JsonObject = Record<string, unknown>;

/** A value that an index can hold. They sort in this order: null, false, true, numbers, strings. */
export type IndexValue = string | number | boolean | null;

/** With this limit, the keys of 1,000 records fit into a `getMany`. */
const maxNameBytes = 512;

/** Returns why a string is no name or id, or null. */
export function nameProblem(name: "the name" | "the id", text: string): string | null {
  const problem = textProblem(text, { name, min: 1, max: maxNameBytes });
  if (problem !== null) return problem;
  if (name === "the id") return text.includes("/") ? 'the id has a "/"; encode it, as encodeURIComponent does' : null;
  return /@|\/$/.test(text) ? 'the name has an "@" or a final "/"; remove it' : null;
}

/** Whether the rest of a key, from `start` on, is an id. */
export function endsWithId(key: string, start: number): boolean {
  const length = key.length - start;
  if (length <= 0 || key.includes("/", start)) return false;
  return 3 * length <= maxNameBytes || utf8Bytes(key.slice(start)) <= maxNameBytes;
}

/** Names a definition in queries and comparisons. */
export const specOf = ({ fields, unique }: Definition): string => JSON.stringify([unique, ...fields]);

/** The inverse of {@link specOf}. */
export function definitionOfSpec(spec: string): Definition {
  const [unique, ...fields] = JSON.parse(spec) as [boolean, ...string[]];
  return { fields, unique };
}

/** Without a prefix, the keys of the entries are those that the bounds and cursors of a query refer to. */
export function indexerOf({ fields, unique }: Definition, prefix = ""): Indexer {
  const paths = fields.map((field) => {
    const isArray = field.endsWith("[]");
    return { names: (isArray ? field.slice(0, -2) : field).split("."), isArray };
  });
  return { prefix, paths, unique };
}

/** Whether a parsed value is a JSON object. */
export const isObject = (value: unknown): value is JsonObject =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns undefined for anything but JSON. An error of the engine, such as a lack of memory, is thrown instead. */
export function parseJson(stored: Value | null): unknown {
  try {
    return typeof stored === "string" ? JSON.parse(stored) : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Returns null for anything but a JSON object. */
export function parseObject(stored: Value | null): JsonObject | null {
  const parsed = parseJson(stored);
  return isObject(parsed) ? parsed : null;
}

/**
 * Returns a record's entries in each index. The result ends before the first index that cannot hold the record: a value
 * is an object, a key is too long, or the entries up to there exceed the limits of one record.
 */
export function entriesOf(indexes: readonly Indexer[], id: string, doc: JsonObject): IndexEntry[][] {
  const all: IndexEntry[][] = [];
  let freeEntries = maxRecordEntries;
  let freeLength = maxRecordEntriesLength;
  let arrays: EncodedArrays | undefined;
  for (const index of indexes) {
    const entries = index.paths.some(({ isArray }) => isArray)
      ? entriesOfArrays(index, id, doc, freeEntries, arrays ??= new Map())
      : entryOfScalars(index, id, doc);
    if (entries === null || entries.length > freeEntries) return all;
    for (const { key } of entries) {
      freeLength -= key.length;
      if (freeLength < 0 || isTooLong(key)) return all;
    }
    freeEntries -= entries.length;
    all.push(entries);
  }
  return all;
}

function entryOfScalars({ prefix, paths, unique }: Indexer, id: string, doc: JsonObject): [IndexEntry] | null {
  let values = "";
  let isUnique = unique;
  for (const { names } of paths) {
    const value = valueAt(doc, id, names);
    const part = encodeValue(value);
    if (part === null || prefix.length + values.length + part.length > maxKeyBytes) return null;
    values += part;
    isUnique &&= value !== null;
  }
  return [{ key: joined(prefix, values, isUnique ? "" : id), isUnique }];
}

/** Many indexes may share a long array. */
type EncodedArrays = Map<unknown, readonly string[] | null>;

function entriesOfArrays(
  { prefix, paths, unique }: Indexer,
  id: string,
  doc: JsonObject,
  maxEntries: number,
  arrays: EncodedArrays,
): IndexEntry[] | null {
  // The work of a record is counted by its entries, so an index without any must cost nothing.
  if (paths.some(({ names, isArray }) => isArray && hasNoElements(valueAt(doc, id, names)))) return [];
  let entries = [{ key: prefix, isUnique: unique }];
  for (const { names, isArray } of paths) {
    const value = valueAt(doc, id, names);
    let parts: readonly string[] | null;
    if (isArray && Array.isArray(value)) {
      parts = arrays.get(value) ?? encodeAll(new Set(value));
      arrays.set(value, parts);
    } else parts = encodeAll([value]);
    if (parts === null || entries.length * parts.length > maxEntries) return null;
    const longer: typeof entries = [];
    for (const { key, isUnique } of entries) {
      for (const part of parts) longer.push({ key: key + part, isUnique: isUnique && part !== encodedNull });
    }
    entries = longer;
    if ((entries[0]?.key.length ?? 0) > maxKeyBytes) return null;
  }
  for (const entry of entries) entry.key = joined(entry.key, entry.isUnique ? "" : id);
  return entries;
}

/** Concatenates the parts of a key. The result of `+` would be a rope, which slows each comparison of a search. */
export const joined = (...parts: string[]): string => parts.join("");

/** Returns the value at a path; null if there is none. */
export function valueAt(doc: JsonObject, id: string, names: readonly string[]): unknown {
  let value: unknown = doc;
  for (const name of names) {
    if (value === doc && name === "id") value = id;
    else if (isObject(value) && Object.hasOwn(value, name)) value = value[name];
    else return null;
  }
  return value;
}

const hasNoElements = (value: unknown): boolean => value === null || (Array.isArray(value) && value.length === 0);

/** Whether a string is too long for a key. */
export const isTooLong = (key: string): boolean => 3 * key.length > maxKeyBytes && utf8Bytes(key) > maxKeyBytes;

function encodeAll(values: Iterable<unknown>): string[] | null {
  const parts: string[] = [];
  let length = 0;
  for (const value of values) {
    const part = encodeValue(value);
    length += part?.length ?? Infinity;
    if (part === null || parts.length === maxRecordEntries || length > maxRecordEntriesLength) return null;
    parts.push(part);
  }
  return parts;
}

/** The part of a key for null. */
export const encodedNull = "-#";

/** Returns the part of a key for a value; null if no index can hold it. */
export function encodeValue(value: unknown): string | null {
  if (value === null) return encodedNull;
  if (typeof value === "boolean") return value ? "b1#" : "b0#";
  if (typeof value === "string") return value.length > maxKeyBytes ? null : `s${escaped(value)}#`;
  return typeof value === "number" && !Number.isNaN(value) ? `n${sortableHex(value)}#` : null;
}

/** The inverse of {@link encodeValue}, for a part without its final "#". */
export function decodeValue(part: string): IndexValue {
  const rest = part.slice(1);
  if (part[0] === "s") return rest.includes("%") || rest.includes("\ud7ff") ? unescaped(rest) : rest;
  if (part[0] === "b") return rest === "1";
  if (part[0] !== "n") return null;
  const high = wordAt(rest, 0);
  const isNegative = high >= 0;
  float.setInt32(0, high ^ (isNegative ? -1 : 1 << 31));
  float.setInt32(4, wordAt(rest, 8) ^ (isNegative ? -1 : 0));
  return float.getFloat64(0);
}

/** Reads eight hexadecimal digits as a signed integer. Missing ones are zeros. `parseInt` is several times slower. */
function wordAt(digits: string, start: number): number {
  let word = 0;
  for (let at = start; at < start + 8; at++) {
    const unit = at < digits.length ? digits.charCodeAt(at) : 0x30;
    word = word << 4 | unit - (unit < 0x61 ? 0x30 : 0x61 - 10);
  }
  return word;
}

/** Returns how many encoded values a string has. */
export function countValues(values: string): number {
  let count = 0;
  for (let at = values.indexOf("#"); at >= 0; at = values.indexOf("#", at + 1)) count++;
  return count;
}

/** Returns where the `count` values end that begin at `start` in a key. */
export function endOfValues(key: string, start: number, count: number): number {
  let end = start;
  for (let at = 0; at < count; at++) end = key.indexOf("#", end) + 1;
  return end;
}

const unescaped = (text: string): string =>
  text.replace(/%..|\ud7ff..../g, (escape) => String.fromCharCode(parseInt(escape.slice(1), 16)));

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, "0");

function escaped(text: string): string {
  let result = "";
  let start = 0;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit > 0x25 && unit < 0xd7ff) continue;
    result += text.slice(start, at) + (unit <= 0x25 ? `%${hex(unit, 2)}` : `\ud7ff${hex(unit, 4)}`);
    start = at + 1;
  }
  return result + text.slice(start);
}

const float = new DataView(new ArrayBuffer(8));

function sortableHex(value: number): string {
  // Adding zero turns -0 into 0.
  float.setFloat64(0, value + 0);
  let high = float.getInt32(0) ^ (value < 0 ? -1 : 1 << 31);
  let low = float.getInt32(4) ^ (value < 0 ? -1 : 0);
  let text = "";
  while (high !== 0 || low !== 0) {
    text += "0123456789abcdef".charAt(high >>> 28);
    high = high << 4 | low >>> 28;
    low <<= 4;
  }
  return text;
}
