/**
 * What the runs of live queries must reach.
 *
 * @module
 */

/** As named in reports. */
export const liveSituations = [
  "live result changed",
  "live result changed by a transaction of several records",
  "live result lost an expired record",
  "live reader skipped a result",
  "live query joined by a second reader",
  "live query continued after a compaction",
  "live query read with a token",
] as const;
