/**
 * Shared dependencies: {@link NodeContext} for the components of a node, and {@link MachineContext} for the components
 * of a replicated state machine.
 *
 * @module
 */
import type { PeerMessage, RaftEvent } from "../core/message.ts";
import type { Raft } from "../core/raft.ts";
import type { LogIndex, SnapshotMeta } from "../core/types.ts";
import type { Clock } from "../ports/clock.ts";
import type { StorageStatus } from "../storage/storage.ts";
import type { RaftNodeOptions } from "./options.ts";
import type { SnapshotPolicy } from "./snapshot_threshold.ts";
import type { Timing } from "./timing.ts";

/** The context shared by the components of a {@link RaftNode}. */
export interface NodeContext
  extends Pick<RaftNodeOptions, "id" | "storage" | "clock" | "applier" | "tell" | "metrics" | "logQuota"> {
  /** The highest cluster version that the node supports. */
  readonly version: number;
  /** The node's timing. */
  readonly timing: Timing;
  /** The Raft core. Components may read its state but must not modify it. */
  readonly raft: Raft;
  /** Sends a message to a peer. */
  readonly send: (message: PeerMessage) => void;
  /** Queues an event, which the node passes to the core in its next turn. */
  readonly enqueue: (event: RaftEvent) => void;
  /** Schedules a turn: one pass of the node's loop, which hands all queued events and commands to the core. */
  readonly wake: () => void;
  /** Stops the node permanently after a fatal error. */
  readonly fail: (error: unknown) => void;
}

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
