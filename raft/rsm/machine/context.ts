/**
 * The shared dependencies of a replicated state machine's components.
 *
 * @module
 */
import type { LogIndex, SnapshotMeta } from "../../core/types.ts";
import type { Clock } from "../../common/ports/clock.ts";
import type { StorageStatus } from "../../storage/storage.ts";
import type { SnapshotPolicy } from "../../node/snapshots/snapshot_threshold.ts";

/** What decides the bound on the log (`log_pace.ts`). */
export interface LogPolicy extends Pick<SnapshotPolicy, "maxRaftStateBytes"> {
  /**
   * Whether heavy writes may lengthen the log, to save snapshots. They may not if the program has set the threshold, nor
   * with a `durable` state, which is meant to start at once, nor on a sole voter, whose spare snapshot needs the space.
   */
  readonly isElastic: boolean;
}

/** The context shared by the components of a replicated state machine. */
export interface MachineContext extends SnapshotPolicy, LogPolicy {
  /** The clock. */
  readonly clock: Clock;
  /** Returns the node whose entries are applied. */
  readonly node: () => {
    /** Index of the last applied entry. */
    readonly appliedIndex: LogIndex;
    /** See `RaftNode.storageSizes`. */
    storageSizes(): Pick<StorageStatus, "logBytes" | "snapshotBytes">;
    /** See `RaftNode.logBytesThrough`. */
    logBytesThrough(index: LogIndex): number;
    /** See `RaftNode.saveSnapshot`. */
    saveSnapshot(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<boolean>;
    /** See `RaftNode.fail`. */
    fail(error: unknown): void;
  };
}
