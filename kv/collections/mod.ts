/**
 * Collections: JSON records with unique and secondary indexes, which a program declares. They run in the client alone,
 * on a `Clerk` or a `ShardClerk`. An index can be added, changed or dropped while older instances write.
 *
 * Invariants, as long as only collections write the records:
 *
 * 1. **Every write compares the catalog, and maintains all its indexes**, whatever the writer has declared.
 * 2. **A backfill adds only entries of unchanged records**, which it has read after its index entered the catalog.
 * 3. So **a ready index has exactly the entries of the records**, and a ready unique one has no duplicates. A duplicate
 *    that is written during a build is refused, or fails the build.
 * 4. **A query uses an index that was ready both before and after it read the entries.** A dropped one never returns.
 * 5. **A page holds, once each, records that matched at both of its reads.** Across pages, a record whose indexed values
 *    do not change appears exactly once.
 *
 * The steps follow Rae et al., "Online, Asynchronous Schema Change in F1". Comparing the catalog replaces its leases.
 *
 * @module
 */
export { type Collection, collection, type CollectionOptions, type RecordOptions } from "./collection.ts";
export type { SyncOptions } from "./builder.ts";
export { transact, type TransactOptions } from "./transact.ts";
export type { Tx } from "./attempt.ts";
export { CollectionError, type SchemaIssue } from "./errors.ts";
export { type Schema, type SchemaResult, typed } from "./schema.ts";
export type * from "./types.ts";
