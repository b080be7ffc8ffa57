/**
 * Leader leases (thesis section 6.4.1): for some time after a quorum has heard from a leader, no other node can be elected.
 * During that time the leader can serve reads locally.
 *
 * After each message from the leader, a node observes a *quiet period* of electionTimeoutTicks, in which it neither
 * votes nor campaigns (leader stickiness, thesis 4.2.3). A node also observes a quiet period at startup, because it
 * does not remember when it last heard from a leader. The leader only knows that a follower's quiet period began after
 * the message was *sent*. So the leader measures its lease from the time of sending, not from the reply. The duration
 * of the lease depends on clock drift: see {@link RaftConfig.clockDriftBound}.
 *
 * The election for a cluster's first term needs no quiet period. A lease is broken only by a leader of a *later* term,
 * and no leader precedes the first term. This depends on the term alone, not on what a node remembers: a node that has
 * forgotten its leader, through a crash or a restored disk, still observes the quiet period for every later term.
 *
 * The quiet period delays the next election. But a follower can often detect that its leader has died (`peerGone` in
 * `message.ts`). The follower may then end the quiet period early, unless the leader has set `usesLease` in its
 * AppendEntries. A follower that has seen the flag waits for the full period, even if its leader dies. The leader sets
 * the flag only while it serves lease reads.
 *
 * A *round* is one broadcast of heartbeats. A lease runs from the start of a round, and becomes valid once a quorum has
 * replied to that round. A round counts only if it started after the leader began to set `usesLease`.
 *
 * Two events invalidate a lease early:
 *
 * - The leader sends TimeoutNow. The receiver campaigns immediately, and the other nodes vote for it without waiting
 *   (thesis 3.10). TimeoutNow may be delayed and trigger that election at any later time, so the leader uses no lease
 *   for the rest of the term.
 * - A configuration change is appended to the log. The lease then needs a quorum of the new configuration.
 *
 * The core has no clock. Its driver (the code that does the I/O) supplies the time with each tick and each read. A
 * round that starts between two ticks is stamped with the time of the earlier tick, which shortens the lease and is
 * therefore safe. But a read must supply the *current* time, because the process may have been suspended since the last
 * tick, and the lease may have expired meanwhile.
 *
 * @module
 */
import type { RaftConfig } from "./config.ts";
import { isVoter, quorumMin } from "./configuration.ts";
import type { LeaderState, RaftState } from "./state.ts";
import type { LogIndex } from "./types.ts";

/**
 * The maximum number of ticks that a follower processes in a burst. After a pause, the driver delivers up to two missed
 * ticks at once, and the next regular tick may follow immediately. So any n consecutive ticks take longer than
 * `(n - tickSlack) * tickMs`. `tests/raft/node/ticker_test.ts` checks that the driver keeps to this limit.
 */
export const tickSlack = 3;

/**
 * Idle timeout of a lease, in milliseconds. The leader stops renewing its lease after this long without a lease read.
 */
const idleMs = 10_000;

/**
 * Records that a read wants a lease, and resets the lease's idle timeout. The first such read cannot use the lease yet,
 * because a quorum must first confirm a new round.
 */
export function wantLease({ leadership }: RaftState): void {
  if (leadership === null) return;
  leadership.lease ??= { afterRound: leadership.reads.lastRound, idleTicks: 0 };
  leadership.lease.idleTicks = 0;
}

/** Advances the lease by one tick, and releases it if it is idle. */
export function tickLease({ config }: RaftState, leadership: LeaderState): void {
  const { lease } = leadership;
  if (lease !== null && ++lease.idleTicks * config.tickMs > idleMs) leadership.lease = null;
}

/** Returns how long a lease lasts from the start of its round, in milliseconds of the leader's clock. */
export function leaseDurationMs({ electionTimeoutTicks, tickMs, clockDriftBound }: RaftConfig): number {
  return (electionTimeoutTicks - tickSlack) * tickMs / clockDriftBound;
}

/**
 * Returns the index that this node must have applied to serve a read locally at `nowMs`; null if the node has no lease.
 * The caller must obtain `nowMs` from the clock after the read request has arrived.
 */
export function leaseIndex({ role, config, log, leadership }: RaftState, nowMs: number): LogIndex | null {
  if (role !== "leader" || leadership === null || leadership.hasSentTimeoutNow) return null;
  // A leader knows which entries are committed only after its no-op is committed (thesis section 6.4, step 1).
  if (log.commitIndex < leadership.firstIndex) return null;
  // A leader that is being removed has no lease. If only one voter remains, that voter could restart and elect itself
  // while the lease is still running, because a sole voter does not wait for an election timeout.
  if (!isVoter(log.configuration, config.id)) return null;
  const startMs = quorumMin(
    log.configuration,
    (member) => member === config.id ? Infinity : leadership.progress.get(member)?.ackedRoundStartMs ?? -Infinity,
  );
  return nowMs < startMs + leaseDurationMs(config) ? log.commitIndex : null;
}
