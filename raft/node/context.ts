/**
 * The context that the components of a node, and of a replicated state machine, share.
 *
 * @module
 */
import type { PeerMessage, RaftEvent } from "../core/message.ts";
import type { Raft } from "../core/raft.ts";
import type { LogIndex, SnapshotMeta } from "../core/types.ts";
import type { Clock } from "../ports/clock.ts";
import type { StorageStatus } from "../storage/storage.ts";
import type { RaftNodeOptions } from "./options.ts";
import type { Timing } from "./timing.ts";

/** What the parts of a {@link RaftNode} share. */
export interface NodeContext extends Pick<RaftNodeOptions, "id" | "storage" | "clock" | "applier" | "tell"> {
  /** The latest version that the node understands. */
  readonly version: number;
  /** How fast it reacts. */
  readonly timing: Timing;
  /** Its core, to be read. */
  readonly raft: Raft;
  /** Sends to another node. */
  readonly send: (message: PeerMessage) => void;
  /** Passes an event to the core, in the next turn. */
  readonly enqueue: (event: RaftEvent) => void;
  /** Asks for a turn. */
  readonly wake: () => void;
  /** Stops the node for good, because a part of it is broken. */
  readonly fail: (error: unknown) => void;
}

/** What the parts of a replicated machine share. */
export interface MachineContext {
  /** See {@link MachineOptions.maxRaftState}. */
  readonly maxRaftStateBytes: number;
  /** Time. */
  readonly clock: Clock;
  /** Returns the node whose entries are applied. */
  readonly node: () => {
    /** Index of the last applied entry. */
    readonly appliedIndex: LogIndex;
    /** See `RaftNode.storageStatus`. */
    storageStatus(): Pick<StorageStatus, "logBytes" | "snapshotBytes">;
    /** See `RaftNode.logBytesThrough`. */
    logBytesThrough(index: LogIndex): number;
    /** See `RaftNode.saveSnapshot`. */
    saveSnapshot(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<boolean>;
    /** See `RaftNode.fail`. */
    fail(error: unknown): void;
  };
}
