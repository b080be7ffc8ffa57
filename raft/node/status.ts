/**
 * The status that a node reports.
 *
 * @module
 */
import type { RaftStatus } from "../core/raft.ts";
import type { LogIndex } from "../core/types.ts";
import type { StorageStatus } from "../storage/storage.ts";

/**
 * Whether a node takes part. A failed node has broken an invariant or lost its disk. A diverged node's state differs
 * from the other replicas', or may differ. Both stay silent until they are restarted.
 */
export type NodeState = "running" | "stopped" | "failed" | "diverged";

/** The core's status, with that of the driver and the disk. */
export interface NodeStatus extends RaftStatus {
  /** Whether the node takes part. */
  readonly state: NodeState;
  /** What the node waits for and what to do next, as text for operators; empty for a member in service. */
  readonly waiting: string;
  /**
   * The last index at which a majority of the replicas, including this one, had the same state; 0 if there is none yet.
   */
  readonly agreedIndex: LogIndex;
  /** Whether the disk is full. The node takes no commands then. */
  readonly isDiskFull: boolean;
  /** What the disk stores. */
  readonly storage: StorageStatus;
}
