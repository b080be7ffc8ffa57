/**
 * Settings of the core. Time is counted in ticks of the driver's clock.
 *
 * **The election timeout measures silence, not distance.** Heartbeats follow each other at the same pace however long each one
 * travels, so the same timeout does for nodes in one room and on three continents. Only what takes a round trip must wait longer
 * when nodes are far apart, and each node measures that where it needs it:
 *
 * - A PreVote shows how long a quorum takes to answer. The candidate gives the RequestVote twice that time on top of its election
 *   timeout, and draws from a range that is as much wider: otherwise candidates would overtake each other for ever. It counts no
 *   more for the answer than the votes of an earlier election took: voters may have been out of reach for part of the time. It
 *   forgets that limit when an election times out: the near voters that elected it then may be gone.
 * - The votes show how long the first answers to the new leader will take. It does not step down for lack of them before.
 *
 * So electionTimeoutTicks is the same number on all nodes, always. Leader leases rely on the shortest silence that any voter keeps,
 * and nothing that is measured, agreed on or changed while the cluster runs can shorten it. On the other hand a lease is over before
 * a distant quorum has confirmed it; reads then take a round trip.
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
   * Ticks without a message from a leader before a follower campaigns. Each timeout is drawn at random from
   * [electionTimeoutTicks, 2 * electionTimeoutTicks) (paper section 5.2). > 2 * heartbeatTicks.
   */
  readonly electionTimeoutTicks: number;
  /** Milliseconds of a tick; only leader leases depend on it. > 0. */
  readonly tickMs: number;
  /**
   * How many times as fast as one member's clock another member's may run; >= 1, without a unit. Reads by lease are
   * linearizable as long as all clocks keep to this bound, and
   *
   *     leaseDurationMs <= (electionTimeoutTicks - tickSlack) * tickMs / clockDriftBound
   *
   * On the left: how long the leader relies on a lease. On the right: how long a follower waits at least, by the leader's
   * clock, before it votes for another node. All members must have the same electionTimeoutTicks and tickMs. Nothing else
   * depends on the bound; see `lease.ts`.
   */
  readonly clockDriftBound: number;
  /** Ticks between heartbeats of a leader; >= 1. */
  readonly heartbeatTicks: number;
  /** Bytes of commands in one AppendEntries, exceeded only by a single larger command; >= 1. */
  readonly maxAppendBytes: number;
  /** Entries in one AppendEntries; >= 1. */
  readonly maxAppendEntries: number;
  /** AppendEntries with entries that may be in flight to one follower; >= 1. */
  readonly maxInflightAppends: number;
  /** Bytes of uncommitted commands at which a leader refuses proposals as overloaded; >= maxAppendBytes. */
  readonly maxUncommittedBytes: number;
  /** Bytes of commands in one Ready's committedEntries, exceeded only by a single larger command; >= 1. */
  readonly maxApplyBytes: number;
  /** Bytes of entries that stay in memory although a snapshot covers them, for followers that are a little behind; >= 0. */
  readonly maxRetainedBytes: number;
  /** Returns a random number for election timeouts: uniform in [0, 1). */
  readonly random: () => number;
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
