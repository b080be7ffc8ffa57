/**
 * Mutants of collections. The numbered invariants are those of `kv/state/collections/mod.ts`.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

export const collectionMutants: readonly Mutant[] = [
  {
    name: "collection-write-skips-a-building-index",
    origin: "invariant 2: every index of the catalog is maintained, built or not",
    file: "kv/state/indexing/entries.ts",
    find: "of added) {",
    replace: "of index.isKept ? added : []) {",
    whyItMatters: "a new index misses the records that were written during its build",
    focus: "collections",
    provokes: ["collections"],
  },
  {
    name: "collection-expiry-leaves-entries",
    origin: "invariant 4: an expiry and a prefix deletion remove the record's entries",
    file: "kv/state/indexing/entries.ts",
    find: "entries.replace(collection, indexes[at] as Index, key, old);",
    replace: "",
    whyItMatters: "a count includes deleted records",
    focus: "collections",
  },
  {
    name: "collection-build-admits-duplicates",
    origin: "invariant 6: a build that meets a duplicate fails",
    file: "kv/state/indexing/build.ts",
    find: "if (taken !== null) {",
    replace: "if (taken !== null && nowMs < 0) {",
    whyItMatters: "a unique index is kept although a value repeats",
    focus: "collections",
  },
  {
    name: "collection-build-is-left-to-clients",
    origin: "invariant 6: the leader proposes the steps of a build",
    file: "kv/state/collections/mod.ts",
    find: "this.#maybeDue.set(name, true);",
    replace: "",
    whyItMatters: "a build stops for good when its client dies",
    focus: "collections",
  },
  {
    name: "collection-negative-numbers-sort-backwards",
    origin: "entries sort as their values do",
    file: "kv/state/collections/index_keys.ts",
    find: "(value < 0 ? -1 : 1 << 31)",
    replace: "(1 << 31)",
    whyItMatters: "lists are out of order, and bounds select wrong records",
    focus: "collections",
  },
  {
    name: "collection-transaction-trusts-a-count",
    origin: "the commit of a transaction checks its counts",
    file: "kv/collections/tx_queries.ts",
    find: "tx.counted(handle, found.isVacant ? allIds : range, found.count);",
    replace: "",
    whyItMatters: "a cap of three admits more",
    focus: "collections",
  },
  {
    name: "collection-transaction-misses-a-new-record",
    origin: "the commit of a transaction checks the number of records in the range of each page",
    file: "kv/collections/tx_queries.ts",
    find: "tx.counted(handle, found.isVacant ? allIds : covered, entries.length);",
    replace: "",
    whyItMatters: "a transaction commits although its list has grown",
    focus: "collections",
  },
];
