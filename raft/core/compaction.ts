/**
 * Log compaction (paper section 7), and which followers keep a leader from discarding what they need.
 *
 * The transfer of a large snapshot can outlast several newer snapshots. If the entries after it were gone by the time
 * it ends, the follower would need another snapshot, forever. So a follower *pins* the entries that it still needs. They
 * stay on disk, and the leader keeps their outline (`log_outline.ts`).
 *
 * @module
 */
import type { Progress } from "./progress.ts";
import type { RaftState } from "./state.ts";
import type { EntryId, LogIndex, NodeId, SnapshotMeta } from "./types.ts";

/** What a leader's storage must keep for one follower. */
export interface Pin {
  /** The follower. */
  readonly id: NodeId;
  /** The follower needs the entries after this index. */
  readonly index: LogIndex;
  /** The snapshot that the follower is receiving, or null. */
  readonly snapshot: EntryId | null;
  /** Number of bytes of that snapshot that the follower has stored. */
  readonly storedBytes: number;
}

/**
 * For how many election timeouts a follower may be silent before it loses what it has gained in a catch-up: 10 s with
 * the default timing. A long pause or a reconnect must not restart a transfer that has taken an hour.
 */
const catchUpTimeouts = 32;

/** Returns the index after which a follower needs the log. Entries in flight count, because they may be lost. */
export function neededAfter({ state, matchIndex, nextIndex }: Progress): LogIndex {
  return state === "replicate" ? matchIndex : nextIndex - 1;
}

/** Returns the index after which the leader can send entries, from memory or from disk. */
export function availableAfter({ log, leadership }: RaftState): LogIndex {
  return (leadership?.pinned ?? log).base.index;
}

/** Returns the pins of the followers that answer. */
export function pinsOf(state: RaftState): Pin[] {
  const answers = ({ silentTicks, isCatchingUp }: Progress): boolean =>
    silentTicks < (isCatchingUp ? catchUpTimeouts : 1) * state.config.electionTimeoutTicks;
  return [...state.leadership?.progress.values() ?? []].filter(answers).map((progress) => ({
    id: progress.id,
    index: Math.max(neededAfter(progress), availableAfter(state)),
    snapshot: progress.pendingSnapshot?.meta.last ?? null,
    storedBytes: progress.pendingSnapshot?.nextOffset ?? 0,
  }));
}

/** Returns the index after which some follower needs the log; Infinity if none does. */
function pinnedAfter(state: RaftState): LogIndex {
  return Math.min(...pinsOf(state).map(({ index }) => index));
}

/** Compacts the log after this node has saved a snapshot. Followers may pin up to `maxPinnedBytes` of commands. */
export function compact(state: RaftState, snapshot: SnapshotMeta, maxPinnedBytes: number): void {
  const { log, leadership, config } = state;
  const dropped = log.compactTo(snapshot, config);
  if (leadership === null) return;
  leadership.pinned.extend(dropped);
  releasePinned(state);
  leadership.pinned.shrinkBelow(maxPinnedBytes);
}

/** Releases the pinned entries that no follower needs any more. */
export function releasePinned(state: RaftState): void {
  const pinned = state.leadership?.pinned;
  if (pinned !== undefined && pinned.runs.length > 0) pinned.dropThrough(pinnedAfter(state));
}
