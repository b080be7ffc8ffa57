/**
 * Changes the list of a collection's indexes.
 *
 * @module
 */
import {
  type Catalog,
  catalogSuffix,
  formatCatalog,
  indexesSuffix,
  progressSuffix,
  type StoredIndex,
} from "../collections/catalog.ts";
import { type Tables, writeReserved } from "./entries.ts";
import { type Definition, specOf } from "../collections/index_keys.ts";
import { refused } from "../collections/refusals.ts";
import type { OperationFailure, Store } from "../store.ts";
import { maxIndexes } from "../../limits.ts";
import { endOfPrefix } from "../../values.ts";

/** Writes a catalog, even in a full store. A running build starts over, because its progress may no longer apply. */
export function saveCatalog(tables: Tables, name: string, catalog: Catalog): void {
  const text = formatCatalog(catalog);
  tables.store.collections.work.catalog(text);
  writeReserved(tables, name + progressSuffix, null);
  writeReserved(tables, name + catalogSuffix, text);
}

/**
 * Declares a collection with at least these indexes. Returns null if it succeeds.
 * - "add" tries again those of them whose build has failed.
 * - "prune" does so too, and removes all other indexes and failures.
 * - "extend" leaves failures as they are.
 *
 * `position` is that of the step in a transaction.
 */
export function declare(
  tables: Tables,
  name: string,
  definitions: readonly Definition[],
  change: "add" | "prune" | "extend",
  sequence: number,
  position = 0,
): OperationFailure | null {
  const { store } = tables;
  const old = store.collections.get(name)?.catalog;
  if (old === undefined && store.collections.hasForeignKeys(name)) return refused("occupied", position);
  const wanted = new Map(definitions.map((definition) => [specOf(definition), definition]));
  const isWanted = (definition: Definition): boolean => wanted.has(specOf(definition));
  const isRetried = (definition: Definition): boolean => change !== "extend" && isWanted(definition);
  const failures = (old?.failures ?? []).filter((failure) => change !== "prune" && !isRetried(failure));
  const indexes = (old?.indexes ?? []).filter((index) => change !== "prune" || isWanted(index))
    .map(({ failure, ...index }): StoredIndex => failure && !isRetried(index) ? { ...index, failure } : index);
  for (const index of indexes) wanted.delete(specOf(index));
  if (indexes.length + wanted.size > maxIndexes) return refused("reserved", position);
  const tags = freeTags(store, name, old?.indexes ?? [], sequence);
  for (const { fields, unique } of wanted.values()) {
    indexes.push({ tag: tags.next().value, fields, unique, ready: false });
  }

  const text = formatCatalog({ indexes, failures });
  store.collections.work.catalog(text);
  if (old !== undefined && text === formatCatalog(old)) return null;
  const key = name + catalogSuffix;
  const stored = store.entry(key)?.value;
  const addedBytes = store.bytesOf(key, text) - (stored === undefined ? 0 : store.bytesOf(key, stored));
  // Only what is new needs free space: a full store must still prune.
  const isNew = old === undefined || wanted.size > 0;
  if (isNew && store.exceedsQuota(addedBytes)) return { kind: "failed", reason: "storeFull" };
  saveCatalog(tables, name, { indexes, failures });
  return null;
}

/** Makes the store verify all its indexes again, because its values may have changed outside a command. */
export function distrustIndexes(store: Store): void {
  for (const name of store.collections.names()) {
    const { indexes, failures } = store.collections.get(name)?.catalog as Catalog;
    const unverified = indexes.map(({ kept: _, ...index }) => index);
    store.putUnlimited(name + catalogSuffix, formatCatalog({ indexes: unverified, failures }));
    store.delete(name + progressSuffix);
  }
}

/** Clients of release 0.15 rely on a tag never recurring, so tags follow the sequence numbers of commands. */
function* freeTags(
  store: Store,
  name: string,
  used: readonly StoredIndex[],
  sequence: number,
): Generator<string, never> {
  // The largest number has eight digits.
  for (let number = sequence % 2 ** 34 * 128;; number++) {
    const tag = number.toString(36).padStart(8, "0");
    const prefix = `${name}${indexesSuffix}${tag}/`;
    if (used.every((index) => index.tag !== tag) && store.entries.count(prefix, endOfPrefix(prefix)) === 0) yield tag;
  }
}
