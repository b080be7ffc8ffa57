/**
 * The catalog lists the indexes that the store has for a collection, whatever any program has declared:
 *
 * ```json
 * { "format": 1, "indexes": [{ "tag": "k3x9a0qz", "fields": ["age"], "unique": false, "ready": true, "kept": true }] }
 * ```
 *
 * `format` covers `index_keys.ts` too. Clients of release 0.15 compare the catalog by value, so the progress of a build
 * has a key of its own. Replicated, and a stored format.
 *
 * @module
 */
import { type Definition, isObject, nameProblem, parseObject, specOf } from "./index_keys.ts";
import { fieldText } from "./refusals.ts";
import { maxIndexes, maxSpecBytes } from "../../limits.ts";
import type { Value } from "../../values.ts";
import { utf8Bytes } from "../../../raft/common/encoding/fields.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";

/** What follows a collection's name in the keys that only the store writes. */
export const indexesSuffix = "@i/";
export const metaSuffix = "@meta/";
export const catalogSuffix = "@meta/catalog";
export const progressSuffix = "@meta/progress";

const failureCodes = ["taken", "notAnObject", "unindexable", "leased", "storeFull"] as const;

/**
 * Why a build has ended at the record `id`. `holder` is the record that has the same unique value, or with
 * "unindexable", a long integer that the index cannot tell from this one's.
 */
export interface BuildFailure {
  readonly code: typeof failureCodes[number];
  readonly id: string;
  readonly holder?: string;
}

/** An index in the store. */
export interface StoredIndex extends Definition {
  /** Digits of base 36, which no other index of the collection ever has. */
  readonly tag: string;
  /** Whether clients of release 0.15 may query it. */
  readonly ready: boolean;
  /** Whether the store has built or verified it. Only then does it answer queries. */
  readonly kept?: true;
  /** Why an index that a client had built could not be adopted. */
  readonly failure?: BuildFailure;
}

/** The contents of a catalog. */
export interface Catalog {
  /** In the order in which they were added. Each definition occurs once. */
  readonly indexes: readonly StoredIndex[];
  /** The latest indexes that could not be built, and were withdrawn. */
  readonly failures: readonly (Definition & BuildFailure)[];
}

/** The running build. */
export interface Progress {
  readonly tag: string;
  /** The number of records that it has indexed. */
  readonly done: number;
  /** "purge" walks the index's entries, and "fill" the records. */
  readonly phase: "purge" | "fill";
  /** The last key of that walk, without its prefix; null at first. */
  readonly after: string | null;
  /** The tags of the next indexes, if the fill is theirs too. */
  readonly joined?: readonly string[];
}

/** Maximum number of {@link Catalog.failures}. */
export const maxFailures = 16;

/** Returns the name of the collection whose catalog would have this key, or null. */
export function nameOfCatalog(key: string): string | null {
  const length = key.length - catalogSuffix.length;
  // Every write asks, so one character decides for most keys.
  if (length <= 0 || key.charCodeAt(length) !== 0x40 || !key.endsWith(catalogSuffix)) return null;
  const name = key.slice(0, length);
  return nameProblem("the name", name) === null ? name : null;
}

/** Whether a parsed value is a definition within the limits. */
export function isDefinition(value: unknown): value is Definition {
  if (!isObject(value) || typeof value.unique !== "boolean" || !Array.isArray(value.fields)) return false;
  const { fields, unique } = value;
  if (fields.length === 0 || !fields.every((field) => typeof field === "string")) return false;
  return utf8Bytes(specOf({ fields, unique })) <= maxSpecBytes;
}

/**
 * Returns null unless the value is a well-formed catalog. A rebuild by release 0.15 lists a definition twice: then
 * `hasTwins` is true, and only the ready index is returned.
 */
export function parseCatalog(stored: Value | null): (Catalog & { readonly hasTwins: boolean }) | null {
  const { format, indexes: listed, failures } = parseObject(stored) ?? {};
  if (format !== 1 || !Array.isArray(listed) || listed.length > 2 * maxIndexes) return null;
  const bySpec = new Map<string, StoredIndex>();
  const tags = new Set<string>();
  for (const one of listed) {
    const { tag, ready, kept, failure: stated } = isObject(one) ? one : {} as Record<string, unknown>;
    if (!isDefinition(one) || typeof tag !== "string" || !/^[0-9a-z]{1,8}$/.test(tag) || tags.has(tag)) return null;
    tags.add(tag);
    if (bySpec.get(specOf(one))?.ready) continue;
    const failure = failureOf(stated);
    const state = ready !== true ? {} : kept === true ? { kept } as const : failure && { failure };
    bySpec.set(specOf(one), { tag, fields: one.fields, unique: one.unique, ready: ready === true, ...state });
  }
  if (bySpec.size > maxIndexes) return null;
  const withdrawn = (Array.isArray(failures) ? failures.slice(-maxFailures) : []).flatMap((one) => {
    const failure = failureOf(one);
    return failure !== null && isDefinition(one) ? [{ fields: one.fields, unique: one.unique, ...failure }] : [];
  });
  return { indexes: [...bySpec.values()], failures: withdrawn, hasTwins: bySpec.size < listed.length };
}

/** Returns the index with this definition. */
export const findIndex = (catalog: Catalog | null, definition: Definition): StoredIndex | undefined =>
  catalog?.indexes.find((stored) => specOf(stored) === specOf(definition));

/** Returns why the last build of this definition has failed. */
export const findFailure = (catalog: Catalog | null, definition: Definition): BuildFailure | undefined =>
  findIndex(catalog, definition)?.failure ?? catalog?.failures.find((one) => specOf(one) === specOf(definition));

/** Words a failure for a client. The store never uses it. */
export function describeFailure(name: string, { fields }: Definition, { code, id, holder }: BuildFailure): string {
  if (code === "storeFull") return "the store is full";
  const names = fields.map(fieldText);
  const other = quote(`${name}/${holder}`);
  if (code === "unindexable" && holder !== undefined) {
    return `${quote(`${name}/${id}`)} and ${other} have integers beyond 2^53 in ${names.join(" or ")}, which an ` +
      "index cannot tell apart unless they are stored as strings";
  }
  const problem = {
    taken: `has the same ${names.join(" and ")} as ${other}`,
    notAnObject: "is no JSON object",
    unindexable: `has an object or over 4 KiB in ${names.join(" or ")}, or too many index entries`,
    leased: "has a lease",
  }[code];
  return `${quote(`${name}/${id}`)} ${problem}`;
}

/** Returns the value of a catalog's key. */
export function formatCatalog({ indexes, failures }: Catalog): string {
  return JSON.stringify({ format: 1, indexes, ...failures.length > 0 && { failures } });
}

/** Returns null unless the value is the progress of a build. */
export function parseProgress(stored: Value | null): Progress | null {
  const { tag, done, phase, after, joined } = parseObject(stored) ?? {};
  if (typeof tag !== "string" || typeof done !== "number" || (phase !== "purge" && phase !== "fill")) return null;
  return { tag, done, phase, after: typeof after === "string" ? after : null, ...Array.isArray(joined) && { joined } };
}

function failureOf(value: unknown): BuildFailure | null {
  const isId = (id: unknown): id is string => typeof id === "string" && nameProblem("the id", id) === null;
  if (!isObject(value)) return null;
  const { id, holder } = value;
  const code = failureCodes.find((code) => code === value.code);
  return code !== undefined && isId(id) ? { code, id, ...isId(holder) && { holder } } : null;
}

/** Whether a key that `owner` owns is one of its records, and not a reserved key. */
export const isRecordOf = (owner: { readonly records: string }, key: string): boolean => key.startsWith(owner.records);
