/**
 * Mutants of collections. The invariants are those of `kv/collections/mod.ts`. The model test must catch each too; see
 * `tests/kv/collections/model_long_test.ts`.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

export const collectionMutants: readonly Mutant[] = [
  {
    name: "collection-write-ignores-a-new-catalog",
    origin: "invariant 1: every write compares the catalog",
    file: "kv/collections/transact.ts",
    find: "const steps = tx.toCommit();",
    replace: `const all = tx.toCommit();
      const steps = { ...all, compare: all.compare.filter((one) => !JSON.stringify(one).includes("@meta/catalog")) };`,
    whyItMatters: "a new index misses the writes of older instances",
    focus: "collections",
    provokes: ["collections"],
  },
  {
    name: "collection-backfill-compares-no-record",
    origin: "invariant 2: a backfill adds only entries of unchanged records",
    file: "kv/collections/backfill.ts",
    find: "for (const { key, value, version } of batch) tx.guess(key, value, version);",
    replace: "",
    whyItMatters: "an index keeps the old value of a record",
    focus: "collections",
  },
  {
    name: "collection-backfill-ignores-a-drop",
    origin: "each batch of a backfill compares the catalog",
    file: "kv/collections/backfill.ts",
    find: "tx.guess(layout.catalog, state.stored);",
    replace: "",
    whyItMatters: "a dropped index leaves entries behind",
    focus: "collections",
  },
  {
    name: "collection-query-trusts-a-dropped-index",
    origin: "invariant 4: a query's index is still ready after it has read the entries",
    file: "kv/collections/queries.ts",
    find: "if (!indexes.some(({ tag, ready }) => tag === index.tag && ready)) return null;",
    replace: "",
    whyItMatters: "a query misses records after a prune or a rebuild",
    focus: "collections",
  },
  {
    name: "collection-write-deletes-a-duplicates-entry",
    origin: "while a unique index is building, an entry may belong to a duplicate",
    file: "kv/collections/writes.ts",
    find: "if (!isUnique || (await tx.read(key))[0] === id) tx.write(key, null);",
    replace: "tx.write(key, null);",
    whyItMatters: "a unique index becomes ready without a record",
    focus: "collections",
  },
  {
    name: "collection-list-loses-a-moving-record",
    origin: "invariant 5: a page holds the records that matched at both of its reads",
    file: "kv/collections/queries.ts",
    find: "if (key === undefined) continue;",
    replace: "if (key !== entry.key) continue;",
    whyItMatters: "a list misses a record that has matched all the time",
    focus: "collections",
  },
  {
    name: "collection-write-leaves-an-entry-to-the-backfill",
    origin: "a backfill skips a changed record, so a write adds all its entries to a building index",
    file: "kv/collections/writes.ts",
    find: "!index.ready || !hasKey(oldEntries, key)",
    replace: "!hasKey(oldEntries, key)",
    whyItMatters: "an index becomes ready without a record",
    focus: "collections",
  },
  {
    name: "collection-negative-numbers-sort-backwards",
    origin: "entries sort as their values do",
    file: "kv/collections/layout.ts",
    find: "value < 0 ? 2n ** 64n - 1n : 2n ** 63n",
    replace: "2n ** 63n",
    whyItMatters: "lists are out of order, and bounds select wrong records",
    focus: "collections",
  },
];
