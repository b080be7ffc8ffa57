/**
 * The table of cluster versions for the layers below the store. It turns a version into the rules under which its log
 * entries run. A released row never changes. `raft/core/version.ts` explains cluster versions.
 *
 * @module
 */
import { currentVersion } from "../core/version.ts";

/** The first cluster version of each rule. */
export const firstVersions = {
  /** The leader of `replicate()` executes a command, and logs its changes. Before, every replica ran the command. */
  logsChanges: 4,

  /** A new cluster derives its first sequence number from the time; see `rsm/service/sequence.ts`. */
  startsByClock: 7,
  /** Log entries record jumps of the wall clock, so that a jump expires no lease early. */
  recordsTimeSteps: 7,
  /** The state of `replicate()` has a system area; see `replicate/program/system_area.ts`. */
  hasSystemArea: 7,

  /** The memory of sessions is limited by the quota; see `rsm/service/session_table.ts`. */
  limitsSessions: 8,

  /** Sessions that are in use may exceed that limit. */
  sparesBusySessions: 9,

  /** The offset that losses add to the sequence number is bounded. */
  boundsLossOffset: 10,

  /** The sequence number after a loss depends only on the clock, and not on earlier losses. */
  lossesFollowClock: 13,
} as const;

/** A row of the table. */
export type ClusterRules = Readonly<Record<keyof typeof firstVersions, boolean>> & { readonly version: number };

/** Returns the rules of a cluster version, by default of the current one. */
export const rulesOf: (version?: number) => ClusterRules = rowOf(firstVersions);

/** Returns the function that looks up a version in a table. It builds each row once. */
export function rowOf<Rule extends string>(
  table: Readonly<Record<Rule, number>>,
): (version?: number) => Readonly<Record<Rule, boolean>> & { readonly version: number } {
  type Row = Record<Rule, boolean> & { version: number };
  const rows: Row[] = [];
  const build = (version: number): Row => {
    const flags = Object.entries<number>(table).map(([rule, first]) => [rule, version >= first]);
    return Object.fromEntries([...flags, ["version", version]]);
  };
  return (version = currentVersion) => rows[version] ??= build(version);
}
