/**
 * What changed records do to their index entries. Nothing is written until all checks have passed, so entries are never
 * undone.
 *
 * @module
 */
import { endsWithId, entriesOf, type IndexEntry } from "../collections/index_keys.ts";
import type { KeptCollection, KeptIndex } from "../collections/mod.ts";
import { labelOf, refused, refusedAsTaken } from "../collections/refusals.ts";
import { isRoundingCollision } from "./long_integers.ts";
import { parseRecord } from "./parse.ts";
import { sortedByKey } from "./sort.ts";
import type { ExpiryTable } from "../expiries.ts";
import type { LeaseTable } from "../leases.ts";
import type { OperationFailure, Store } from "../store.ts";
import { keyOverheadBytes } from "../../limits.ts";
import type { Value } from "../../values.ts";

/** The part of the state that collections use. */
export interface Tables {
  readonly store: Store;
  readonly leases: LeaseTable;
  readonly expiries: ExpiryTable;
}

/** A record that a command has written or deleted. The store has its new value. */
export interface RecordChange {
  /** The name of its collection. */
  readonly name: string;
  readonly key: string;
  /** The value before the command; null if there was none. */
  readonly before: Value | null;
  /** The value after it, if the last step has given one. That saves a lookup. */
  after: Value | undefined;
  /** The last step that wrote it. */
  position: number;
}

/** An entry that a record needs. */
interface Addition extends IndexEntry {
  readonly id: string;
  readonly position: number;
  /** Its place among all additions of the command. */
  readonly serial: number;
}

/** An entry that the store has. */
interface OldEntry {
  readonly key: string;
  readonly value: Value;
}

/** What a command adds to one index. */
interface Run {
  /** The prefix of the index. */
  readonly key: string;
  readonly index: KeptIndex;
  readonly records: string;
  readonly additions: Addition[];
}

/** An entry that the record `holder` has too. */
type Taken = Addition & Pick<Run, "index" | "records"> & { readonly holder: string };

const none: readonly IndexEntry[] = [];

/** Sets or deletes a reserved key, regardless of the quota. The key loses any lifetime from before the declaration. */
export function writeReserved(tables: Tables, key: string, value: string | null): void {
  if (value === null) tables.store.delete(key);
  else tables.store.putUnlimited(key, value);
  endLifetimes(tables, [key]);
}

/** Like {@link writeReserved}, for the deletion of ascending keys. */
export function deleteReserved(tables: Tables, keys: readonly string[]): void {
  tables.store.deleteAll(keys);
  endLifetimes(tables, keys);
}

function endLifetimes({ leases, expiries }: Tables, keys: readonly string[]): void {
  if (leases.keyCount > 0) { for (const key of keys) leases.attach(key, 0); }
  if (expiries.size > 0) { for (const key of keys) expiries.set(key, 0); }
}

/** Like `entriesOf`, but returns null for anything but a JSON object. Counts the work, except that of parsing. */
export function entriesIn(
  store: Store,
  indexes: readonly KeptIndex[],
  key: string,
  value: Value | null,
): IndexEntry[][] | null {
  const doc = parseRecord(value, indexes);
  if (doc === null) return null;
  const entries = entriesOf(indexes, key.slice(key.lastIndexOf("/") + 1), doc);
  store.collections.work.index(key, indexes, entries);
  return entries;
}

/** The entries that a command removes and adds. They are checked and written in key order, as one sorted run. */
export class EntryChanges {
  readonly #tables: Tables;
  readonly #removals: OldEntry[] = [];
  /** See {@link #removedKeys}. A deletion needs no such set. */
  #removed: Set<string> | undefined;
  /** By the prefix of the index. Each is sorted alone, because its entries often ascend already. */
  readonly #runs = new Map<string, Run>();
  #additionCount = 0;
  /** The additions that the store lacks. */
  readonly #keys: string[] = [];
  readonly #ids: string[] = [];
  /** An upper bound of their charge, including that of new stems. */
  #maxAddedBytes = 0;
  readonly #overwritten: OldEntry[] = [];

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Replaces a record's entries in one index. An index that is not kept may lack old ones, which its build adds. */
  replace(
    { records }: KeptCollection,
    index: KeptIndex,
    record: string,
    old: readonly IndexEntry[] = none,
    next: readonly IndexEntry[] = none,
    position = 0,
  ): void {
    const { store } = this.#tables;
    const id = record.slice(records.length);
    const removed = without(old, next);
    const added = without(next, old);
    store.collections.work.changeEntries(record, removed);
    store.collections.work.changeEntries(record, added);
    for (const { key, isUnique } of removed) {
      const mayLack = isUnique || !index.isKept;
      if (!mayLack || store.entry(key)?.value === id) this.#removals.push({ key, value: id });
    }
    if (added.length === 0) return;
    const { prefix } = index;
    if (!this.#runs.has(prefix)) this.#runs.set(prefix, { key: prefix, index, records, additions: [] });
    const { additions } = this.#runs.get(prefix) as Run;
    for (const { key, isUnique } of added) {
      additions.push({ key, isUnique, id, position, serial: this.#additionCount++ });
    }
  }

  /**
   * Call it once, after all replacements. Returns the first entry that another record has too, in the order of the keys or
   * of the replacements; null if there is none.
   */
  findTaken(nowMs: number, order: "keys" | "replacements"): Taken | null {
    let first: Taken | null = null;
    for (const { index, records, additions } of sortedByKey([...this.#runs.values()])) {
      let previous: Addition | undefined;
      for (const addition of sortedByKey(additions)) {
        const isRepeated = addition.isUnique && addition.key === previous?.key;
        const holder = isRepeated ? previous?.id : this.#add(addition, index, records, nowMs);
        previous = addition;
        if (holder === undefined || (first !== null && first.serial < addition.serial)) continue;
        first = { ...addition, index, records, holder };
        if (order === "keys") return first;
      }
    }
    return first;
  }

  /** Returns the id of a live record that has the entry instead, if there is one. */
  #add({ key, isUnique, id }: Addition, index: KeptIndex, records: string, nowMs: number): string | undefined {
    const { store, expiries } = this.#tables;
    // A value that moves to another record is written once.
    const isFreed = isUnique && this.#removals.length > 0 && this.#removedKeys().delete(key);
    const mayExist = !isFreed && (isUnique || !index.isKept);
    const holder = mayExist ? store.entry(key)?.value : undefined;
    if (holder === id) return undefined;
    if (isUnique && typeof holder === "string" && endsWithId(holder, 0)) {
      const isLive = store.versionOf(records + holder) > 0 && !expiries.hasExpired(records + holder, nowMs);
      if (isLive) return holder;
    }
    if (holder !== undefined) this.#overwritten.push({ key, value: holder });
    this.#maxAddedBytes += keyOverheadBytes + 3 * (key.length + id.length);
    this.#keys.push(key);
    this.#ids.push(id);
    return undefined;
  }

  /** Whether the store would end up above both its quota and `bytesBefore`. Call it after {@link findTaken}. */
  exceedsQuota(bytesBefore: number): boolean {
    const { store } = this.#tables;
    const availableBytes = Math.max(bytesBefore, store.quotaBytes) - store.bytes;
    // Measuring the entries would take another pass over their characters.
    if (this.#maxAddedBytes <= availableBytes) return false;
    let addedBytes = store.bytesOfStems(this.#removedKeys(), this.#keys);
    for (const [at, key] of this.#keys.entries()) addedBytes += store.bytesOf(key, this.#ids[at] as string);
    for (const { key, value } of this.#removals.concat(this.#overwritten)) addedBytes -= store.bytesOf(key, value);
    if (addedBytes <= availableBytes) return false;
    store.onFull?.();
    return true;
  }

  apply(): void {
    // They are seldom neighbours, so `deleteReserved` would be slower.
    for (const { key } of sortedByKey(this.#removals)) {
      if (this.#removed?.has(key) ?? true) writeReserved(this.#tables, key, null);
    }
    if (this.#keys.length === 0) return;
    this.#tables.store.putAllUnlimited(this.#keys, this.#ids);
    endLifetimes(this.#tables, this.#keys);
  }

  /** The keys of the removals, without those that another record takes over. */
  #removedKeys(): Set<string> {
    return this.#removed ??= new Set(this.#removals.map(({ key }) => key));
  }
}

function without(entries: readonly IndexEntry[], others: readonly IndexEntry[]): readonly IndexEntry[] {
  if (entries.length === 0 || others.length === 0) return entries;
  if (entries.length === 1 && others.length === 1) return entries[0]?.key === others[0]?.key ? none : entries;
  const keys = new Set(others.map(({ key }) => key));
  return entries.filter(({ key }) => !keys.has(key));
}

/** Checks the records that a command has changed. Returns what must happen to their entries, or a refusal. */
export function settle(
  tables: Tables,
  changes: Iterable<RecordChange>,
  nowMs: number,
): EntryChanges | OperationFailure {
  const { store, leases } = tables;
  const { work } = store.collections;
  const entries = new EntryChanges(tables);
  for (const change of changes) {
    const { name, key, before, position } = change;
    // No command that writes records removes their catalog.
    const collection = store.collections.get(name) as KeptCollection;
    const { indexes } = collection;
    const after = change.after ?? store.entry(key)?.value ?? null;
    const indexed = indexes.length === 0 ? null : before;
    work.parse(key, indexed);
    work.parse(key, after);
    if (work.isExceeded) return refused("tooMuchWork", position);
    const next = entriesIn(store, indexes, key, after);
    if (after !== null) {
      if (next === null) return refused("notAnObject", position);
      const unfit = indexes[next.length];
      if (unfit !== undefined) return refused("unindexable", position, labelOf(unfit.stored));
      if (indexes.length > 0 && leases.leaseOf(key) !== 0) return refused("leased", position);
    }
    const old = entriesIn(store, indexes, key, indexed);
    for (let at = 0; at < indexes.length; at++) {
      entries.replace(collection, indexes[at] as KeptIndex, key, old?.[at], next?.[at], position);
    }
    if (work.isExceeded) return refused("tooMuchWork", position);
  }
  const taken = entries.findTaken(nowMs, "replacements");
  if (taken === null) return entries;
  const { position, index, records, holder } = taken;
  const label = labelOf(index.stored);
  if (isRoundingCollision(store, taken)) return refused("longInteger", position, label);
  return refusedAsTaken(position, label, records, holder);
}

/**
 * Removes the entries of a record that is about to be deleted outside a transaction. If it `mayRefuse`, it returns false
 * instead of exceeding the command's work.
 */
export function removeEntries(tables: Tables, collection: KeptCollection, key: string, mayRefuse: boolean): boolean {
  const { store } = tables;
  const { indexes } = collection;
  if (indexes.length === 0) return true;
  const value = store.entry(key)?.value ?? null;
  store.collections.work.parse(key, value);
  if (mayRefuse && store.collections.work.isExceeded) return false;
  const entries = new EntryChanges(tables);
  for (const [at, old] of entriesIn(store, indexes, key, value)?.entries() ?? []) {
    entries.replace(collection, indexes[at] as KeptIndex, key, old);
  }
  entries.apply();
  return true;
}
