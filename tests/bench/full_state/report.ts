/**
 * How the node of a trial reports its status.
 *
 * @module
 */

/** What a node prints regularly. */
export interface Report {
  readonly term: number;
  readonly lastApplied: number;
  readonly logBytes: number;
  readonly snapshotBytes: number;
  readonly snapshotIndex: number;
  readonly residentBytes: number;
}

/** Prints a report five times a second. */
export function reportRegularly(node: { status(): Omit<Report, "residentBytes"> }): void {
  setInterval(() => {
    const { term, lastApplied, logBytes, snapshotBytes, snapshotIndex } = node.status();
    const residentBytes = Deno.memoryUsage().rss;
    console.log(JSON.stringify({ term, lastApplied, logBytes, snapshotBytes, snapshotIndex, residentBytes }));
  }, 200);
}
