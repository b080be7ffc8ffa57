/**
 * A node's timing: ticks, heartbeats and election timeouts.
 *
 * @module
 */

/**
 * How fast a node reacts. All nodes of a cluster should use the same values; reads by lease are linearizable only then.
 */
export interface Timing {
  /** Length of a tick in milliseconds; > 0. The next two are counted in ticks. */
  readonly tickMs: number;
  /** Ticks between heartbeats of a leader; >= 1. */
  readonly heartbeatTicks: number;
  /** Ticks without a leader before a follower campaigns, drawn from [n, 2n); > 2 * heartbeatTicks. */
  readonly electionTimeoutTicks: number;
  /**
   * How many times as fast as one node's monotonic clock another's may run; >= 1. Only reads by lease rely on it: the
   * larger it is, the shorter a lease. See {@link RaftConfig.clockDriftBound}.
   */
  readonly clockDriftBound: number;
}

/**
 * Heartbeats every 50 ms, elections after 300 to 600 ms: for nodes in one data centre. Clocks may differ by a factor of
 * two, which leaves a lease 112 ms.
 */
export const defaultTiming: Timing = {
  tickMs: 25,
  heartbeatTicks: 2,
  electionTimeoutTicks: 12,
  clockDriftBound: 2,
};

/** The shortest election timeout in milliseconds. */
export function electionTimeoutMs(timing: Timing): number {
  return timing.tickMs * timing.electionTimeoutTicks;
}

/**
 * The slowest pace at which a large request may travel, from the client to the leader and on to a follower: 0.4 Mbit/s. Who waits
 * for its answer waits longer by that. Sent again before it has arrived, it would fill a slow line with copies of itself.
 */
export const slowestBytesPerMs = 50;
