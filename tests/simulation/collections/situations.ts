/**
 * What the runs of collections must reach.
 *
 * @module
 */

/** The situations of nearly every run with tiny thresholds, as named in reports. */
export const collectionSituations = [
  "record written during a build",
  "records migrated",
  "indexed record put plainly",
  "indexed record renamed",
  "indexed record expired",
  "indexed records deleted by their prefix",
  "duplicate refused",
  "leader lost during a build",
  "index pruned",
  "records listed in several pages",
  "query overlapped a write",
  "transaction committed with a query",
  "transaction completed a job",
] as const;

/** Those that take several runs. */
export const rareCollectionSituations = [
  "record written although its answer was lost",
  "records inserted in a batch",
  "instance killed during its build",
  "build continued from a snapshot",
  "build finished without a client",
  "build failed on a duplicate",
  "record found by a unique value",
  "cap reached by concurrent transactions",
  "collections run with normal thresholds",
] as const;
