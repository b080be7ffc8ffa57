/**
 * What the runs of collections must reach.
 *
 * @module
 */

/** The situations of both the model test and the scenario, as named in reports. */
export const collectionSituations = [
  "record written during a build",
  "record written into an undeclared index",
  "several records written by one transaction",
  "record written although its answer was lost",
  "record not written after an unknown outcome",
  "insert repeated",
  "duplicate refused",
  "instance killed during its build",
  "build continued by another instance",
  "build failed on a duplicate",
  "index rebuilt",
  "index pruned",
  "record found by a unique value",
  "records listed in several pages",
  "query overlapped a write",
  "query overlapped the drop of its index",
] as const;

/** Only the scenario has a cluster and a queue. */
export const clusterSituations = ["leader lost during a build", "transaction completed a job"] as const;
