/**
 * The status that a node reports.
 *
 * @module
 */
import type { RaftStatus } from "../../core/raft.ts";
import type { LogIndex, NodeId } from "../../core/types.ts";
import type { StorageStatus } from "../../storage/storage.ts";

/**
 * The lifecycle state of a node. A failed node has hit a broken invariant or a disk failure. A diverged node's state
 * differs, or may differ, from that of the other replicas. A failed or diverged node sends no messages until it is
 * restarted. A node that is not running reports the role "follower" and no leader.
 */
export type NodeState = "running" | "stopped" | "failed" | "diverged";

/** A follower that is receiving a snapshot, or the entries that were committed during the transfer. */
export interface CatchUpStatus {
  /** The follower. */
  readonly id: NodeId;
  /** Size of the snapshot, in bytes. */
  readonly snapshotBytes: number;
  /** How many of those bytes the follower has stored. */
  readonly storedBytes: number;
  /** A message for operators if the follower is too slow to catch up; otherwise empty. */
  readonly warning: string;
}

/** The status of a node: its Raft status, its lifecycle state and its storage status. */
export interface NodeStatus extends RaftStatus {
  /** The node's lifecycle state. */
  readonly state: NodeState;
  /** A message for operators: what the node is waiting for and what to do next. Empty for an active member. */
  readonly waiting: string;
  /**
   * Whether the cluster has removed this node. The node finds out within a few seconds if it reaches the leader, and
   * calls `onStatus`. It then waits until it is closed or added again.
   */
  readonly isRemoved?: boolean;
  /**
   * The last index at which a majority of the replicas, including this one, had the same state; 0 if there is none yet.
   */
  readonly agreedIndex: LogIndex;
  /** Whether the disk is full. If so, the node refuses commands. */
  readonly isDiskFull: boolean;
  /**
   * Whether the node is loading a snapshot that it has received.
   *
   * @internal
   */
  readonly isRestoring?: boolean;
  /**
   * When the event loop last ran timers without polling for I/O, in monotonic milliseconds.
   *
   * @internal
   */
  readonly starvedAtMs?: number | undefined;
  /** How long the node has been waiting for the promise of `apply` or `durable.commit`, in milliseconds; else 0. */
  readonly applyingMs?: number;
  /** How far the node's state lags behind the leader's log, in milliseconds. */
  readonly lagMs?: number;
  /** The followers that this node is bringing up to date with a snapshot. */
  readonly catchUps?: readonly CatchUpStatus[];
  /** The status of the node's storage. */
  readonly storage: StorageStatus;
}
