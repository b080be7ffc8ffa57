/**
 * Leader leases (thesis section 6.4.1): for some time after a quorum has heard from a leader, no other node can be elected.
 * During that time the leader can serve reads locally.
 *
 * A node that hears from a leader neither votes nor campaigns for electionTimeoutTicks (leader stickiness, thesis 4.2.3). Nor
 * does a node that has just started, because it does not remember when it last heard from a leader. This quiet period starts
 * no earlier than the moment the leader *sent* its message, so the lease counts from that moment, not from the reply. The
 * duration of the lease depends on clock drift: see {@link RaftConfig.clockDriftBound}.
 *
 * The quiet period delays the next election. But a follower can often detect that its leader has died (`peerGone` in
 * `message.ts`). It may then end the quiet period early, unless the leader has set `usesLease` in its AppendEntries. A
 * follower that has seen the flag waits for the full period, even if its leader dies. The leader sets the flag only
 * while it serves lease reads.
 *
 * A lease starts with a *round*, which is one broadcast of heartbeats, and is valid once a quorum has replied to that
 * round. Only rounds that started after the leader began to set `usesLease` count.
 *
 * Two events invalidate a lease early:
 *
 * - The leader sends TimeoutNow. The receiver campaigns immediately, and the other nodes vote for it without waiting
 *   (thesis 3.10). The message may arrive late, so the leader has no lease for the rest of the term.
 * - A configuration change is appended to the log. The lease then needs a quorum of the new configuration.
 *
 * The core has no clock. The driver supplies the time with each tick and each read. A round that starts between two
 * ticks is stamped with the time of the earlier tick, which shortens the lease and is therefore safe. But a read must
 * supply the *current* time, because the process may have been suspended since the last tick, and the lease may have
 * expired meanwhile.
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
 * Requests or extends a lease on behalf of a read. The first read only requests the lease, and later reads can use it.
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
