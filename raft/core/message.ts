/**
 * All messages between nodes and all events of the core. The core is the pure Raft state machine, and its driver is the
 * code that feeds it events and does the I/O. The messages follow the Raft thesis and Figures 2 and 13 of the Raft
 * paper.
 *
 * Messages are one-way and independent: any of them may be lost, delayed, duplicated or reordered without harm. So
 * every reply is self-contained, and no message depends on an earlier one on the same connection.
 *
 * @module
 */
import type { ConfigurationEntry, Entry, EntryId, LogIndex, NodeId, SnapshotMeta, Term } from "./types.ts";

/** Fields of every message. */
export interface MessageHeader {
  /** The sender. */
  readonly from: NodeId;
  /** The receiver; any other node drops the message. */
  readonly to: NodeId;
  /**
   * The sender's currentTerm. In a {@link PreVote}, this is the term in which the sender *would* campaign, and the
   * receiver does not adopt it.
   */
  readonly term: Term;
}

/** Asks whether the sender could win an election, without raising any node's term (thesis section 9.6). */
export interface PreVote extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "PreVote";
  /** Last entry of the candidate's log. */
  readonly lastLog: EntryId;
}

/**
 * Reply to a {@link PreVote}. A grant carries the term of the request, and a rejection carries the voter's currentTerm.
 */
export interface PreVoteReply extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "PreVoteReply";
  /** Whether the voter would vote for the candidate. */
  readonly voteGranted: boolean;
}

/** RequestVote RPC of Figure 2. */
export interface RequestVote extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "RequestVote";
  /** Last entry of the candidate's log (lastLogIndex, lastLogTerm). */
  readonly lastLog: EntryId;
  /**
   * Whether the leader has requested this election with {@link TimeoutNow}. If so, a voter may grant its vote even if
   * it has just heard from the leader.
   */
  readonly leadershipTransfer: boolean;
}

/** Reply to a {@link RequestVote}. */
export interface RequestVoteReply extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "RequestVoteReply";
  /** Whether the vote was granted. A granted vote is durable. */
  readonly voteGranted: boolean;
}

/** AppendEntries RPC of Figure 2; a heartbeat when `entries` is empty. */
export interface AppendEntries extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "AppendEntries";
  /** The entry right before the new ones (prevLogIndex, prevLogTerm). */
  readonly prevLog: EntryId;
  /** Entries with consecutive indexes from prevLog.index + 1; empty in a heartbeat. */
  readonly entries: readonly Entry[];
  /** The leader's commitIndex. */
  readonly leaderCommit: LogIndex;
  /**
   * The number of the leader's latest round (broadcast) of heartbeats. The number is unique within the term, and the
   * reply echoes it. Once a quorum has echoed a round, the leader can confirm the ReadIndex reads that were waiting for
   * that round (thesis section 6.4).
   */
  readonly readRound: number;
  /**
   * Whether the leader uses a lease. If so, the receiver must neither vote nor campaign until one election timeout has
   * passed (see `lease.ts`).
   */
  readonly usesLease: boolean;
}

/** Reply to {@link AppendEntries}. */
export interface AppendEntriesReply extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "AppendEntriesReply";
  /** False when the follower's log does not contain prevLog. */
  readonly success: boolean;
  /**
   * On success, the index up to which the follower's log is durable and matches the leader's log. On failure, the
   * rejected prevLog.index.
   */
  readonly matchIndex: LogIndex;
  /**
   * On failure, the last entry at which the follower's log may agree with the leader's. This is the follower's last
   * entry whose index is at most prevLog.index and whose term is at most prevLog.term (end of paper section 5.3). Zero
   * on success.
   */
  readonly hint: EntryId;
  /** Echo of the request's readRound. */
  readonly readRound: number;
}

/** One chunk of a snapshot (Figure 13). */
export interface InstallSnapshot extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "InstallSnapshot";
  /** The snapshot's metadata. */
  readonly snapshot: SnapshotMeta;
  /** Byte offset of the chunk in the snapshot. */
  readonly offset: number;
  /** The bytes. The core does not read them. */
  readonly data: Uint8Array;
  /** CRC-32 of `data`. */
  readonly checksum: number;
  /** Set in the last chunk. */
  readonly done: boolean;
}

/**
 * Acknowledges a snapshot chunk. The last chunk is acknowledged with a successful {@link AppendEntriesReply} instead.
 */
export interface InstallSnapshotReply extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "InstallSnapshotReply";
  /** The snapshot the reply is about. */
  readonly snapshot: EntryId;
  /** Number of contiguous bytes that the follower has stored; the leader continues from this offset. */
  readonly nextOffset: number;
}

/**
 * Tells a follower the highest index that it has acknowledged. The leader sends this message when the follower rejects
 * an AppendEntries at or below that index. The paper has no such message, because it assumes reliable disks.
 *
 * The message lets a follower detect that its disk has lost an fsynced write. The follower cannot notice the loss on
 * its own. The leader would never resend the lost entries, because it counts them as replicated. A follower
 * acknowledges only durable entries and does not truncate them within the leader's term. So if its log ends before
 * `matchIndex`, its disk has lost entries.
 */
export interface AcknowledgedIndex extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "AcknowledgedIndex";
  /** Highest index that the receiver has acknowledged in this term. */
  readonly matchIndex: LogIndex;
}

/** Instructs the target of a leadership transfer to campaign immediately (thesis section 3.10). */
export interface TimeoutNow extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "TimeoutNow";
}

/**
 * Sent by a follower that wants to serve a linearizable read. Asks the leader which index the follower must apply first
 * (thesis section 6.4).
 */
export interface ReadIndex extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "ReadIndex";
  /** Identifies the request; unique within the sender's process. */
  readonly context: number;
}

/** Reply to {@link ReadIndex}. */
export interface ReadIndexReply extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "ReadIndexReply";
  /** Echo of the request's context. */
  readonly context: number;
  /** The read is linearizable once the follower has applied this index. */
  readonly index: LogIndex;
}

/** Any message between cores. */
export type Message =
  | PreVote
  | PreVoteReply
  | RequestVote
  | RequestVoteReply
  | AppendEntries
  | AppendEntriesReply
  | InstallSnapshot
  | InstallSnapshotReply
  | AcknowledgedIndex
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply;

/**
 * A digest of a replica's state at an index, used to detect replicas whose states differ. This message is not part of
 * Raft. The drivers compare digests, and the core never sees them. See `node/apply/replica_check.ts`.
 */
export interface StateDigest extends MessageHeader {
  /** Discriminates the union. */
  readonly type: "StateDigest";
  /** Version of the digest algorithm; digests of different versions are not compared. */
  readonly version: number;
  /** The last entry applied. */
  readonly index: LogIndex;
  /** Digest of the state at `index`; an integer in [0, 2^32). */
  readonly digest: number;
  /** Whether the receiver should reply with its own digest at this index. */
  readonly isQuestion: boolean;
}

/** Any message between peers, whether it is for the core or for the driver. */
export type PeerMessage = Message | StateDigest;

/** An input event. Apart from proposals, events are the core's only input. */
export type RaftEvent =
  /** One tick has passed. `nowMs` is the driver's monotonic time, read at or before the tick. */
  | {
    readonly type: "tick";
    readonly nowMs: number;
    /**
     * Whether messages may be waiting unread, so that the tick does not count as the peers' silence.
     *
     * @internal
     */
    readonly pausesTimeout?: boolean;
  }
  /** A message arrived. */
  | { readonly type: "message"; readonly message: Message }
  /**
   * Asks for the index that must be applied before a linearizable read is served. The answer arrives in
   * Ready.readStates. `context` identifies the request, and a process must never reuse a value.
   */
  | { readonly type: "readIndex"; readonly context: number }
  /** The driver has finished writing a PersistBatch to stable storage. `last` must equal the batch's `last` field. */
  | { readonly type: "persisted"; readonly last: EntryId }
  /** The state machine has applied all entries up to `index`. */
  | { readonly type: "applied"; readonly index: LogIndex }
  /**
   * The state machine applied the entries up to `index` before the restart, so they are committed. The driver must have
   * compared the entry's term with the log's. If it sends this event, it must do so first.
   */
  | { readonly type: "resumed"; readonly index: LogIndex }
  /**
   * A snapshot of this node's state machine is on stable storage: the log may drop the entries that it covers.
   * Followers may pin up to `maxPinnedBytes` of their commands on disk; by default, none.
   */
  | { readonly type: "snapshotSaved"; readonly snapshot: SnapshotMeta; readonly maxPinnedBytes?: number | undefined }
  /** The answer to an EntryLoad. `entries` is null if they are no longer on disk, or are damaged. */
  | {
    readonly type: "entriesLoaded";
    readonly to: NodeId;
    readonly from: LogIndex;
    readonly entries: readonly Entry[] | null;
  }
  /** A chunk from the leader has been stored; storage has `nextOffset` contiguous bytes. */
  | {
    readonly type: "snapshotChunkStored";
    readonly from: NodeId;
    readonly snapshot: EntryId;
    readonly nextOffset: number;
  }
  /** A snapshot received from the leader is complete, verified and on stable storage. */
  | { readonly type: "snapshotReceived"; readonly from: NodeId; readonly snapshot: SnapshotMeta }
  /** The driver cannot send this snapshot to `to`, because it has been deleted. Start over with the latest snapshot. */
  | { readonly type: "snapshotUnavailable"; readonly to: NodeId; readonly snapshot: EntryId }
  /**
   * The connections of `peer` were closed, so its process has probably exited. This guess may be wrong, and safety does
   * not depend on it.
   */
  | { readonly type: "peerGone"; readonly peer: NodeId }
  /** Transfer leadership to `to`. */
  | { readonly type: "transferLeader"; readonly to: NodeId }
  /**
   * Bootstraps the log with the cluster's first entry, unless the log already has that entry. If the driver sends this
   * event, it must do so before any other event but `resumed`.
   */
  | { readonly type: "begin"; readonly entry: ConfigurationEntry };

/**
 * The result of a proposal: the id of its entry, which is not replicated yet, or the reason why nothing was appended.
 */
export type ProposalOutcome = EntryId | RefusalReason;

/** Why a proposal was refused; in each case nothing was appended. */
export type RefusalReason = "notLeader" | "transferringLeadership" | "overloaded" | "configurationChangeInProgress";
