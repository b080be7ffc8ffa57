/**
 * Builds indexes in bounded steps, while writes go on and maintain them too.
 *
 * A build first *purges*: it walks the index's entries, and deletes those that their record does not have. Then it
 * *fills*: it walks the records, and adds what is missing. Then the index is kept. Before any build, a step *sweeps*
 * the entries of indexes that have left the catalog.
 *
 * The next indexes *join* a fill if they have nothing to purge, so that each record is parsed once. If one of them
 * fails, the rest start over.
 *
 * @module
 */
import {
  type BuildFailure,
  maxFailures,
  parseProgress,
  type Progress,
  progressSuffix,
  type StoredIndex,
} from "../collections/catalog.ts";
import { childrenOf } from "./children.ts";
import { saveCatalog } from "./declare.ts";
import { deleteReserved, entriesIn, EntryChanges, type Tables, writeReserved } from "./entries.ts";
import { isRoundingCollision } from "./long_integers.ts";
import { endsWithId } from "../collections/index_keys.ts";
import type { KeptCollection, KeptIndex } from "../collections/mod.ts";
import { valueOf } from "../entry.ts";
import { endOfPrefix } from "../../values.ts";

/** A build within one command. */
interface Build {
  readonly tables: Tables;
  readonly collection: KeptCollection;
  readonly index: KeptIndex;
  /** The position of `index` among the collection's indexes. Those up to there share the limits of a record. */
  readonly at: number;
}

/** Why an index cannot be built. */
interface Failed {
  readonly index: KeptIndex;
  readonly failure: BuildFailure;
}

/** Takes one step, which makes progress if the collection is due. */
export function takeStep(tables: Tables, name: string, nowMs: number): void {
  const { collections } = tables.store;
  // The declaration before it does not count.
  collections.work.reset();
  sweep(tables, name);
  while (!collections.work.isStepDone) {
    const collection = collections.get(name);
    const index = collection?.building;
    if (collection === undefined || index === undefined) return;
    advance({ tables, collection, index, at: collection.indexes.indexOf(index) }, nowMs);
  }
}

function sweep(tables: Tables, name: string): void {
  const { collections } = tables.store;
  const collection = collections.get(name);
  const keys: string[] = [];
  for (const key of collection === undefined ? [] : collections.strayKeys(collection)) {
    if (collections.work.isStepDone) break;
    collections.work.write(key);
    keys.push(key);
  }
  deleteReserved(tables, keys);
}

/** Goes on until the step or the build ends. */
function advance(build: Build, nowMs: number): void {
  const { tables, collection, index: { stored: { tag } } } = build;
  const key = collection.name + progressSuffix;
  const saved = parseProgress(tables.store.read(key).value);
  let progress: Progress = saved?.tag === tag ? saved : { tag, done: 0, phase: "purge", after: null };
  if (progress.phase === "purge") progress = purge(build, progress);
  const result = progress.phase === "purge" ? progress : fill(build, progress, nowMs);
  if (result === null) keep(build, filledBy(build, progress));
  else if ("failure" in result) fail(build, result);
  else writeReserved(tables, key, JSON.stringify(result));
}

function filledBy({ collection, at }: Build, { joined = [] }: Progress): KeptIndex[] {
  return collection.indexes.slice(at, at + 1 + joined.length);
}

/** Returns the tags of the indexes that join a fill which begins now. */
function joiners({ tables: { store }, collection, at }: Build): string[] {
  const tags: string[] = [];
  if (!store.collections.hasRule("joinsBuilds")) return tags;
  for (const { prefix, stored } of collection.indexes.slice(at + 1)) {
    if (stored.failure !== undefined || store.entries.count(...boundsAfter(prefix, null)) > 0) break;
    tags.push(stored.tag);
  }
  return tags;
}

function boundsAfter(prefix: string, after: string | null): [from: string, until: string] {
  return [after === null ? prefix : `${prefix}${after}\0`, endOfPrefix(prefix) as string];
}

function purge(build: Build, progress: Progress): Progress {
  const { tables, collection, index, at } = build;
  const indexes = collection.indexes.slice(0, at + 1);
  const { store, leases, expiries } = tables;
  const { work } = store.collections;
  const keysById = new Map<string, ReadonlySet<string>>();
  const keysOf = (id: string): ReadonlySet<string> => {
    const record = collection.records + id;
    const value = leases.leaseOf(record) === 0 ? store.entry(record)?.value ?? null : null;
    work.parse(record, value);
    const keys = new Set(entriesIn(store, indexes, record, value)?.[at]?.map(({ key }) => key));
    keysById.set(id, keys);
    return keys;
  };
  const wrong: string[] = [];
  let next: Progress | undefined;
  for (const [key, entry] of store.entries.range(...boundsAfter(index.prefix, progress.after))) {
    const id = valueOf(entry);
    const isPermanent = leases.leaseOf(key) === 0 && expiries.expiryOf(key) === 0;
    const isRight = isPermanent && typeof id === "string" && endsWithId(id, 0) &&
      (keysById.get(id) ?? keysOf(id)).has(key);
    if (!isRight) wrong.push(key);
    work.write(key, entry.bytes);
    if (!work.isStepDone) continue;
    next = { ...progress, after: key.slice(index.prefix.length) };
    break;
  }
  deleteReserved(tables, wrong);
  if (next !== undefined) return next;
  const joined = joiners(build);
  return { ...progress, phase: "fill", after: null, ...joined.length > 0 && { joined } };
}

/** Returns null once all records have their entries. */
function fill(build: Build, progress: Progress, nowMs: number): Progress | Failed | null {
  const { tables, collection, index, at } = build;
  const { store, leases, expiries } = tables;
  const { records } = collection;
  const { work } = store.collections;
  const indexes = collection.indexes.slice(0, at + filledBy(build, progress).length);
  const changes = new EntryChanges(tables);
  let { done } = progress;
  let id = "";
  let next: Progress | null = null;
  for (const [key, entry] of childrenOf(store, records, ...boundsAfter(records, progress.after))) {
    work.visit(1, entry === null ? "random" : "sorted");
    // An expired record never comes back, so it cannot be a duplicate.
    if (entry !== null && !expiries.hasExpired(key, nowMs)) {
      id = key.slice(records.length);
      if (leases.leaseOf(key) !== 0) return { index, failure: { code: "leased", id } };
      const value = valueOf(entry);
      work.parse(key, value);
      const entries = entriesIn(store, indexes, key, value);
      if (entries === null) return { index, failure: { code: "notAnObject", id } };
      const unfit = indexes[entries.length];
      if (unfit !== undefined) {
        return { index: entries.length > at ? unfit : index, failure: { code: "unindexable", id } };
      }
      for (let one = at; one < indexes.length; one++) {
        changes.replace(collection, indexes[one] as KeptIndex, key, undefined, entries[one]);
      }
      done++;
    }
    if (!work.isStepDone) continue;
    next = { ...progress, done, after: key.slice(records.length) };
    break;
  }
  const taken = changes.findTaken(nowMs, "keys");
  if (taken !== null) {
    // Clients of release 0.16 would not see a failure with a new code, and declare the index again and again.
    const code = isRoundingCollision(store, taken) ? "unindexable" : "taken";
    return { index: taken.index, failure: { code, id: taken.id, holder: taken.holder } };
  }
  // The earlier indexes may fit without the last.
  if (changes.exceedsQuota(store.bytes)) {
    return { index: indexes.at(-1) as KeptIndex, failure: { code: "storeFull", id } };
  }
  changes.apply();
  return next;
}

function keep({ tables, collection: { name, catalog } }: Build, built: readonly KeptIndex[]): void {
  const indexes = catalog.indexes.map((stored): StoredIndex =>
    built.some((index) => index.stored === stored) ? { ...stored, ready: true, kept: true } : stored
  );
  saveCatalog(tables, name, { indexes, failures: catalog.failures });
}

/** The index is withdrawn, unless clients of release 0.15 already rely on it. */
function fail({ tables, collection: { name, catalog } }: Build, { index: { stored }, failure }: Failed): void {
  const { indexes, failures } = catalog;
  const at = indexes.indexOf(stored);
  if (stored.ready) return saveCatalog(tables, name, { indexes: indexes.with(at, { ...stored, failure }), failures });
  const withdrawn = [...failures, { fields: stored.fields, unique: stored.unique, ...failure }];
  saveCatalog(tables, name, { indexes: indexes.toSpliced(at, 1), failures: withdrawn.slice(-maxFailures) });
}
