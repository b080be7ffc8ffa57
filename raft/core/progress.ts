/**
 * A leader's replication state for one follower (Figure 2, "Volatile state on leaders"), including flow control.
 *
 * - **probe**: the leader does not know where the logs agree. It sends one AppendEntries at a time until one succeeds.
 * - **replicate**: the logs agree up to matchIndex. The leader sends entries without waiting for replies, up to a
 *   maximum number of messages and bytes in flight.
 * - **snapshot**: the follower needs entries that the leader has compacted. The leader sends a snapshot, one chunk at a
 *   time.
 *
 * @module
 */
import { CommitNotices } from "./commit_notices.ts";
import type { RaftConfig } from "./config.ts";
import { StoreTime } from "./store_time.ts";
import { type EntryId, isSameEntry, type LogIndex, type NodeId, type SnapshotMeta } from "./types.ts";

/** How a leader replicates to one follower. */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** A snapshot that a follower is receiving. */
export interface PendingSnapshot {
  /** The snapshot's metadata. */
  readonly meta: SnapshotMeta;
  /** Number of contiguous bytes that the follower has stored. */
  nextOffset: number;
  /** Ticks since a chunk was last sent. */
  idleTicks: number;
  /**
   * Ticks since the chunk at nextOffset was first sent. Unlike idleTicks, this count is not reset by a resend. It is 0
   * while the follower is unresponsive.
   */
  chunkTicks: number;
  /** Ticks from the first send of the previous chunk until the follower acknowledged that chunk. */
  lastChunkTicks: number;
}

/** A leader's view of one follower. */
export class Progress {
  /** The follower. */
  readonly id: NodeId;
  /** The replication state. */
  state: ProgressState = "probe";
  /** Highest index known to be durable on the follower. It never decreases, and is always less than nextIndex. */
  matchIndex: LogIndex = 0;
  /** Next index to send; decreases when a consistency check fails. */
  nextIndex: LogIndex;
  /** Ticks since the leader last heard from the follower, or since the follower became a member. */
  silentTicks = 0;
  /**
   * Number of the latest heartbeat round that the follower has acknowledged; only grows. A round is one broadcast of
   * heartbeats; see `reads.ts`.
   */
  ackedReadRound = 0;
  /**
   * Start time of round {@link ackedReadRound} on the leader's monotonic clock, in milliseconds (thesis section 6.4.1).
   * Initially -Infinity.
   */
  ackedRoundStartMs = -Infinity;
  /**
   * Whether a probe is in flight. The leader sends the next probe only after the follower has replied to this probe or
   * to a heartbeat.
   */
  probeSent = false;
  /** The snapshot being sent. Null unless the state is "snapshot". */
  pendingSnapshot: PendingSnapshot | null = null;
  /** Set when the follower stores a snapshot chunk or needs entries from disk, until it has all committed entries. */
  isCatchingUp = false;
  /** Whether the driver is loading entries from disk for this follower. */
  isLoading = false;
  /** How long the follower takes to store entries. */
  readonly storeTime: StoreTime = new StoreTime();
  /** What the follower has been sent of the commit index. */
  readonly commitNotices: CommitNotices = new CommitNotices();
  /**
   * Last index and size of each unacknowledged non-empty AppendEntries, ascending; used only in the replicate state.
   */
  readonly #inflight: { readonly last: LogIndex; readonly bytes: number }[] = [];
  /** The sum of the sizes in `#inflight`. */
  #inflightBytes = 0;

  /** Starts in the probe state at `nextIndex`. */
  constructor(id: NodeId, nextIndex: LogIndex) {
    this.id = id;
    this.nextIndex = nextIndex;
  }

  /** Number of non-empty AppendEntries in flight. */
  get inflightCount(): number {
    return this.#inflight.length;
  }

  /** Whether entries may be sent now. */
  canSend({ maxInflightAppends, maxUncommittedBytes }: RaftConfig): boolean {
    if (this.isLoading) return false;
    switch (this.state) {
      case "probe":
        return !this.probeSent;
      case "replicate":
        // Without the limit on bytes, a backlog would be encoded in one turn, and overflow the transport's queue.
        return this.#inflight.length < maxInflightAppends && 2 * this.#inflightBytes < maxUncommittedBytes;
      case "snapshot":
        return false;
    }
  }

  /** Whether a heartbeat would let the follower commit more of the entries that it has been sent. */
  missesCommit(commitIndex: LogIndex): boolean {
    return this.state === "replicate" && this.commitNotices.sentIndex < Math.min(commitIndex, this.nextIndex - 1);
  }

  /** Records that the leader has sent an AppendEntries. `last` is the index of its last entry, `bytes` their size. */
  sent(last: LogIndex, bytes: number): void {
    if (this.state === "probe") this.probeSent = true;
    else {
      this.#inflight.push({ last, bytes });
      this.#inflightBytes += bytes;
      this.nextIndex = last + 1;
    }
  }

  /** Records that the logs match up to `index`. Returns whether matchIndex has advanced. */
  matched(index: LogIndex): boolean {
    this.storeTime.stored(index);
    while ((this.#inflight[0]?.last ?? Infinity) <= index) this.#inflightBytes -= this.#inflight.shift()?.bytes ?? 0;
    this.nextIndex = Math.max(this.nextIndex, index + 1);
    if (index <= this.matchIndex) return false;
    this.matchIndex = index;
    return true;
  }

  /** Enters the probe state at `nextIndex`, or at `matchIndex + 1` if that is higher. */
  becomeProbe(nextIndex: LogIndex): void {
    this.#enter("probe");
    this.nextIndex = Math.max(nextIndex, this.matchIndex + 1);
  }

  /** Enters the replicate state. */
  becomeReplicate(): void {
    this.#enter("replicate");
  }

  /** Enters the snapshot state, starting with the first chunk. */
  becomeSnapshot(snapshot: SnapshotMeta): void {
    this.#enter("snapshot");
    this.pendingSnapshot = { meta: snapshot, nextOffset: 0, idleTicks: 0, chunkTicks: 0, lastChunkTicks: 0 };
    this.nextIndex = snapshot.last.index + 1;
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.probeSent = false;
    this.pendingSnapshot = null;
    this.#inflight.length = 0;
    this.#inflightBytes = 0;
    this.storeTime.abandon();
  }

  /** Whether the follower is receiving the snapshot whose last entry is `id`. */
  isSending(id: EntryId): boolean {
    const last = this.pendingSnapshot?.meta.last;
    return last !== undefined && isSameEntry(last, id);
  }
}
