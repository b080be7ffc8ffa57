/**
 * The shared dependencies of a replicated state machine's components.
 *
 * @module
 */
import type { LogIndex, SnapshotMeta } from "../../core/types.ts";
import type { Clock } from "../../common/ports/clock.ts";
import type { StorageStatus } from "../../storage/storage.ts";
import type { SnapshotPolicy } from "../../node/snapshots/snapshot_threshold.ts";

/** The context shared by the components of a replicated state machine. */
export interface MachineContext extends SnapshotPolicy {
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
