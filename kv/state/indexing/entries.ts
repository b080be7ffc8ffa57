/**
 * What changed records do to their index entries. Nothing is written until all checks have passed, so entries are never
 * undone.
 *
 * @module
 */
import { endsWithId, entriesOf, type IndexEntry } from "../collections/index_keys.ts";
import type { Collection, Index } from "../collections/mod.ts";
import { labelOf, refused, refusedAsTaken } from "../collections/refusals.ts";
import { isRoundingCollision } from "./long_integers.ts";
import { parseRecord } from "./parse.ts";
import type { ExpiryTable } from "../expiries.ts";
import type { LeaseTable } from "../leases.ts";
import type { OperationFailure, Store } from "../store.ts";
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
  /** The last step that wrote it. */
  position: number;
}

/** An entry that a record needs. */
interface Addition extends IndexEntry {
  readonly index: Index;
  readonly records: string;
  readonly id: string;
  readonly position: number;
}

const none: readonly IndexEntry[] = [];

/** Sets or deletes a reserved key, regardless of the quota. The key loses any lifetime from before the declaration. */
export function writeReserved({ store, leases, expiries }: Tables, key: string, value: string | null): void {
  if (value === null) store.delete(key);
  else store.putUnlimited(key, value);
  if (leases.keyCount > 0) leases.attach(key, 0);
  if (expiries.size > 0) expiries.set(key, 0);
}

/** Like `entriesOf`, but returns null for anything but a JSON object. Counts the work, except that of parsing. */
export function entriesIn(
  store: Store,
  indexes: readonly Index[],
  key: string,
  value: Value | null,
): IndexEntry[][] | null {
  const doc = parseRecord(value, indexes);
  if (doc === null) return null;
  const entries = entriesOf(indexes, key.slice(key.lastIndexOf("/") + 1), doc);
  store.collections.work.index(key, indexes, entries);
  return entries;
}

/** The entries that a command removes and adds. */
export class EntryChanges {
  /** How much they add to `Store.bytes`. It is complete after {@link findTaken}. */
  bytes = 0;
  readonly #tables: Tables;
  #removed: Set<string> | undefined;
  #added: Addition[] = [];

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** Replaces a record's entries in one index. An index that is not kept may lack old ones, which its build adds. */
  replace(
    { records }: Collection,
    index: Index,
    id: string,
    old: readonly IndexEntry[] = none,
    next: readonly IndexEntry[] = none,
    position = 0,
  ): void {
    const { store } = this.#tables;
    const removed = without(old, next);
    const added = without(next, old);
    store.collections.work.changeEntries(records + id, [...removed, ...added]);
    for (const { key, isUnique } of removed) {
      const mayLack = isUnique || !index.isKept;
      if (mayLack && store.entry(key)?.value !== id) continue;
      this.#removed ??= new Set();
      this.#removed.add(key);
      this.bytes -= store.bytesOf(key, id);
    }
    for (const { key, isUnique } of added) {
      this.#added.push({ key, isUnique, index, records, id, position });
    }
  }

  /** Many lookups and writes are faster in key order. Entries with equal keys keep their order. */
  sort(): void {
    this.#added.sort((left, right) => left.key < right.key ? -1 : Number(left.key > right.key));
  }

  /** Call it once, after all replacements. Returns an entry that another record has too, or null. */
  findTaken(nowMs: number): (Addition & { readonly holder: string }) | null {
    const { store, expiries } = this.#tables;
    const missing: Addition[] = [];
    let claims: Map<string, string> | undefined;
    for (const addition of this.#added) {
      const { key, isUnique, index, records, id } = addition;
      if (isUnique) {
        const holder = claims?.get(key);
        if (holder !== undefined) return { ...addition, holder };
        claims ??= new Map();
        claims.set(key, id);
      }
      // A value that moves to another record is written once.
      const isFreed = isUnique && this.#removed?.delete(key) === true;
      const mayExist = !isFreed && (isUnique || !index.isKept);
      const holder = mayExist ? store.entry(key)?.value : undefined;
      if (holder === id) continue;
      if (isUnique && typeof holder === "string" && endsWithId(holder, 0)) {
        const isLive = store.versionOf(records + holder) > 0 && !expiries.hasExpired(records + holder, nowMs);
        if (isLive) return { ...addition, holder };
      }
      this.bytes += store.bytesOf(key, id) - (holder === undefined ? 0 : store.bytesOf(key, holder));
      missing.push(addition);
    }
    this.#added = missing;
    return null;
  }

  /** Writes in key order. */
  apply(): void {
    this.sort();
    for (const key of [...this.#removed ?? []].sort()) writeReserved(this.#tables, key, null);
    for (const { key, id } of this.#added) writeReserved(this.#tables, key, id);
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
  for (const { name, key, before, position } of changes) {
    // No command that writes records removes their catalog.
    const collection = store.collections.get(name) as Collection;
    const { indexes } = collection;
    const id = key.slice(name.length + 1);
    const after = store.entry(key)?.value ?? null;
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
      entries.replace(collection, indexes[at] as Index, id, old?.[at], next?.[at], position);
    }
    if (work.isExceeded) return refused("tooMuchWork", position);
  }
  const taken = entries.findTaken(nowMs);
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
export function removeEntries(tables: Tables, collection: Collection, key: string, mayRefuse: boolean): boolean {
  const { store } = tables;
  const { indexes, records } = collection;
  if (indexes.length === 0) return true;
  const id = key.slice(records.length);
  const value = store.entry(key)?.value ?? null;
  store.collections.work.parse(key, value);
  if (mayRefuse && store.collections.work.isExceeded) return false;
  const entries = new EntryChanges(tables);
  for (const [at, old] of entriesIn(store, indexes, key, value)?.entries() ?? []) {
    entries.replace(collection, indexes[at] as Index, id, old);
  }
  entries.apply();
  return true;
}
