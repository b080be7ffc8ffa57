/**
 * The table of the store's cluster versions. It turns a version into the rules under which its log entries run, and
 * into the form of its stores. A released row never changes. `raft/core/version.ts` explains cluster versions, and
 * `raft/legacy/versions.ts` has the table of the layers below.
 *
 * @module
 */
import type { Rules } from "../rules.ts";
import { rowOf } from "../../raft/legacy/versions.ts";

/** The first cluster version of each rule. */
export const firstVersions = {
  /** Locks have queues. A group without them drops those of an arriving shard. */
  hasLockQueues: 7,
  /** Keys can have a TTL. */
  hasTtls: 7,
  /** A group passes jumps of cluster time on to its shards. */
  stepsShardTime: 7,

  ttlsCountDowntime: 8,
  limitsCoordination: 8,
  hasPollingTurns: 8,
  /** Writes can have an idempotency key, and transactions return a result for each step. */
  hasStoredResults: 8,

  hidesExpiredKeys: 9,
  limitsRecords: 9,
  /** A recovered group repairs the moves whose entries it has lost; see rule 12 of `kv/shards/machine/moves.ts`. */
  repairsMoves: 9,

  /** A recovered shard resumes at the time of the recovery, instead of that of its log. */
  resumesByClock: 10,

  hasCollections: 11,
  skipsLostVersions: 11,
  /** A shard has its own time, and is marked when it is frozen; see `kv/shards/machine/hosted_shard.ts`. */
  hasShardTime: 11,

  sparesForeignKeys: 12,
  comparesAllDigits: 12,
  joinsBuilds: 12,
  /** Values are hashed with CRC-32, and data is charged what it takes. `accounting.ts` has the earlier accounting. */
  isCompact: 12,

  keepsQueues: 13,
  refusesIndexWrites: 13,
  /** A new shard starts on the scale of `raft/rsm/service/sequence.ts`. */
  startsShardsByScale: 13,
  /** Key versions are monotonic without a command that enables that; see `key_versions.ts`. */
  keepsVersions: 13,
} as const satisfies Record<keyof Rules, number> & Record<string, number>;

/** A row of the table. Only the files of this folder read the members that {@link Rules} lacks. */
export type VersionRules = Readonly<Record<keyof typeof firstVersions, boolean>> & { readonly version: number };

/** Returns the rules of a cluster version, by default of the current one. */
export const rulesOf: (version?: number) => VersionRules = rowOf(firstVersions);
