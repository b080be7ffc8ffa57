/**
 * Settings of the Raft core. The core counts time in ticks, which it gets from its driver (the code that does the I/O).
 *
 * Only waits for a round trip or a write grow with distance and slow disks; see `election_timer.ts` and `store_time.ts`.
 * No adjustment changes electionTimeoutTicks, which is always the same on all nodes. This matters for leader
 * leases: after a voter has heard from the leader, it must refuse to vote for electionTimeoutTicks. No measurement or
 * runtime change can shorten that time. The drawback is that leases do not grow with latency: if the quorum is far
 * away, a lease expires before the replies that confirm it arrive. Reads then take a round trip.
 *
 * @module
 */
import { invariant } from "./invariant.ts";
import type { NodeId } from "./types.ts";

/** Settings of one {@link Raft}. */
export interface RaftConfig {
  /** This node's member id. */
  readonly id: NodeId;
  /**
   * Minimum election timeout: the number of ticks without a message from a leader before a follower campaigns. Each
   * timeout is drawn at random from `[electionTimeoutTicks, 2 * electionTimeoutTicks)` (paper section 5.2). Must be
   * greater than `2 * heartbeatTicks`.
   */
  readonly electionTimeoutTicks: number;
  /** Duration of a tick in milliseconds. Must be positive. Only leader leases depend on this value. */
  readonly tickMs: number;
  /**
   * The maximum ratio between the rates of two members' clocks. Must be at least 1. Lease reads are linearizable as
   * long as all clocks stay within this bound and the following holds:
   *
   *     leaseDurationMs <= (electionTimeoutTicks - tickSlack) * tickMs / clockDriftBound
   *
   * The left side is how long the leader relies on a lease. The right side is the minimum time, by the leader's clock,
   * that a follower waits before it votes for another node. All members must have the same electionTimeoutTicks and
   * tickMs. Only leases depend on this bound. See `lease.ts`.
   */
  readonly clockDriftBound: number;
  /** Heartbeat interval in ticks. Must be at least 1. */
  readonly heartbeatTicks: number;
  /**
   * Maximum total size of the commands in one AppendEntries, in bytes. A larger command is sent alone. Must be at least
   * 1.
   */
  readonly maxAppendBytes: number;
  /** Maximum number of entries in one AppendEntries. Must be at least 1. */
  readonly maxAppendEntries: number;
  /** Maximum number of non-empty AppendEntries in flight to one follower. Must be at least 1. */
  readonly maxInflightAppends: number;
  /**
   * Limit on the total size of uncommitted commands, in bytes. At this limit, a leader refuses proposals as overloaded.
   * Half as many bytes may be in flight to one follower. Must be at least {@link maxAppendBytes}.
   */
  readonly maxUncommittedBytes: number;
  /**
   * Maximum total size of the commands in one batch of entries to apply (Ready.committedEntries), in bytes. A larger
   * command is returned alone, and entries from disk come in batches of {@link maxAppendBytes}. Must be at least 1.
   */
  readonly maxApplyBytes: number;
  /**
   * After a snapshot, the log keeps the newest of the covered entries in memory, up to this many bytes. A leader uses
   * these entries to catch up a slightly lagging follower without sending the snapshot. The limit may be 0.
   */
  readonly maxRetainedBytes: number;
  /**
   * The memory for committed entries, in bytes. Older ones are read from disk when they are needed. Must be positive.
   * By default there is no limit.
   */
  readonly maxCachedBytes?: number;
  /** Returns a random number for election timeouts: uniform in [0, 1). */
  readonly random: () => number;
}

/** A longer election or write counts as this many election timeouts in later waits. A disk may hang for hours. */
export const maxWaitTimeouts = 16;

/** Returns {@link maxWaitTimeouts} in ticks. */
export function maxWaitTicks({ electionTimeoutTicks }: Pick<RaftConfig, "electionTimeoutTicks">): number {
  return maxWaitTimeouts * electionTimeoutTicks;
}

/** Throws for settings with which Raft could not make progress. */
export function validateConfig(config: RaftConfig): void {
  invariant(config.id.length > 0, "RaftConfig.id must not be empty");
  invariant(config.heartbeatTicks >= 1, `heartbeatTicks must be at least 1: it is ${config.heartbeatTicks}`);
  invariant(
    config.electionTimeoutTicks > 2 * config.heartbeatTicks,
    `electionTimeoutTicks must exceed 2 * heartbeatTicks: ${config.electionTimeoutTicks} <= 2 * ${config.heartbeatTicks}`,
  );
  invariant(config.tickMs > 0 && config.tickMs < Infinity, `tickMs must be positive: it is ${config.tickMs}`);
  invariant(
    config.clockDriftBound >= 1 && config.clockDriftBound < Infinity,
    `clockDriftBound must be at least 1: it is ${config.clockDriftBound}`,
  );
  invariant(config.maxAppendBytes >= 1, "maxAppendBytes must be at least 1");
  invariant(config.maxAppendEntries >= 1, "maxAppendEntries must be at least 1");
  invariant(config.maxInflightAppends >= 1, "maxInflightAppends must be at least 1");
  invariant(config.maxApplyBytes >= 1, "maxApplyBytes must be at least 1");
  invariant(
    config.maxUncommittedBytes >= config.maxAppendBytes,
    "maxUncommittedBytes must be at least maxAppendBytes",
  );
}
