/**
 * Builds indexes in bounded steps, while writes go on and maintain them too.
 *
 * A build first *purges*: it walks the index's entries, and deletes those that their record does not have. Then it
 * *fills*: it walks the records, and adds what is missing. Then the index is kept. Before any build, a step *sweeps*
 * the entries of indexes that have left the catalog.
 *
 * @module
 */
import {
  type BuildFailure,
  maxFailures,
  parseProgress,
  type Progress,
  progressSuffix,
} from "../collections/catalog.ts";
import { childrenOf } from "./children.ts";
import { saveCatalog } from "./declare.ts";
import { entriesIn, EntryChanges, type Tables, writeReserved } from "./entries.ts";
import { isRoundingCollision } from "./long_integers.ts";
import { endsWithId } from "../collections/index_keys.ts";
import type { Collection, Index } from "../collections/mod.ts";
import { valueOf } from "../entry.ts";
import { endOfPrefix } from "../../values.ts";

/** A build within one command. */
interface Build {
  readonly tables: Tables;
  readonly collection: Collection;
  readonly index: Index;
  /** The collection's indexes up to `index`, which share the limits of a record. */
  readonly indexes: readonly Index[];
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
    const indexes = collection.indexes.slice(0, collection.indexes.indexOf(index) + 1);
    advance({ tables, collection, index, indexes }, nowMs);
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
  for (const key of keys) writeReserved(tables, key, null);
}

/** Goes on until the step or the build ends. */
function advance(build: Build, nowMs: number): void {
  const { tables, collection, index: { stored: { tag } } } = build;
  const key = collection.name + progressSuffix;
  const saved = parseProgress(tables.store.read(key).value);
  let progress: Progress = saved?.tag === tag ? saved : { tag, done: 0, phase: "purge", after: null };
  if (progress.phase === "purge") progress = purge(build, progress);
  const result = progress.phase === "purge" ? progress : fill(build, progress, nowMs);
  if (result !== null && "phase" in result) writeReserved(tables, key, JSON.stringify(result));
  else end(build, result);
}

function boundsAfter(prefix: string, after: string | null): [from: string, until: string] {
  return [after === null ? prefix : `${prefix}${after}\0`, endOfPrefix(prefix) as string];
}

function purge({ tables, collection: { records }, index, indexes }: Build, progress: Progress): Progress {
  const { store, leases, expiries } = tables;
  const { work } = store.collections;
  const keysById = new Map<string, ReadonlySet<string>>();
  const keysOf = (id: string): ReadonlySet<string> => {
    const record = records + id;
    const value = leases.leaseOf(record) === 0 ? store.entry(record)?.value ?? null : null;
    work.parse(record, value);
    const keys = new Set(entriesIn(store, indexes, record, value)?.[indexes.length - 1]?.map(({ key }) => key));
    keysById.set(id, keys);
    return keys;
  };
  const wrong: string[] = [];
  let next: Progress = { ...progress, phase: "fill", after: null };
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
  for (const key of wrong) writeReserved(tables, key, null);
  return next;
}

/** Returns null once all records have their entries. */
function fill(build: Build, progress: Progress, nowMs: number): Progress | BuildFailure | null {
  const { tables, collection, index, indexes } = build;
  const { store, leases, expiries } = tables;
  const { records } = collection;
  const { work } = store.collections;
  const changes = new EntryChanges(tables);
  let { done } = progress;
  let id = "";
  let next: Progress | null = null;
  for (const [key, entry] of childrenOf(store, records, ...boundsAfter(records, progress.after))) {
    work.visit(1, entry === null ? "random" : "sorted");
    // An expired record never comes back, so it cannot be a duplicate.
    if (entry !== null && !expiries.hasExpired(key, nowMs)) {
      id = key.slice(records.length);
      if (leases.leaseOf(key) !== 0) return { code: "leased", id };
      const value = valueOf(entry);
      work.parse(key, value);
      const entries = entriesIn(store, indexes, key, value);
      if (entries === null) return { code: "notAnObject", id };
      if (entries.length < indexes.length) return { code: "unindexable", id };
      changes.replace(collection, index, id, undefined, entries.at(-1));
      done++;
    }
    if (!work.isStepDone) continue;
    next = { ...progress, done, after: key.slice(records.length) };
    break;
  }
  changes.sort();
  const taken = changes.findTaken(nowMs);
  const isRounded = taken !== null && isRoundingCollision(store, taken);
  // Clients of release 0.16 would not see a failure with a new code, and declare the index again and again.
  if (isRounded) return { code: "unindexable", id: taken.id, holder: taken.holder };
  if (taken !== null) return { code: "taken", id: taken.id, holder: taken.holder };
  if (store.exceedsQuota(changes.bytes)) return { code: "storeFull", id };
  changes.apply();
  return next;
}

/** After a failure, the index is withdrawn, unless clients of release 0.15 already rely on it. */
function end({ tables, collection: { name, catalog }, index: { stored } }: Build, failure: BuildFailure | null): void {
  const { indexes, failures } = catalog;
  const at = indexes.indexOf(stored);
  if (failure === null || stored.ready) {
    const ended = failure === null ? { ...stored, ready: true, kept: true } as const : { ...stored, failure };
    return saveCatalog(tables, name, { indexes: indexes.with(at, ended), failures });
  }
  const withdrawn = [...failures, { fields: stored.fields, unique: stored.unique, ...failure }];
  saveCatalog(tables, name, { indexes: indexes.toSpliced(at, 1), failures: withdrawn.slice(-maxFailures) });
}
