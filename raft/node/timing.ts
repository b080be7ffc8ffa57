/**
 * A node's timing: ticks, heartbeats and election timeouts.
 *
 * @module
 */

/**
 * Tick, heartbeat and election timing. All nodes of a cluster should use the same values; lease reads are linearizable
 * only if they do.
 */
export interface Timing {
  /** Duration of a tick in milliseconds; > 0. Heartbeats and election timeouts are counted in ticks. */
  readonly tickMs: number;
  /** Ticks between heartbeats of a leader; >= 1. */
  readonly heartbeatTicks: number;
  /** Ticks without a leader before a follower campaigns, drawn from [n, 2n); > 2 * heartbeatTicks. */
  readonly electionTimeoutTicks: number;
  /**
   * The maximum ratio between the rates of two nodes' monotonic clocks; >= 1. Only lease reads rely on it: the larger
   * the bound, the shorter the lease. See {@link RaftConfig.clockDriftBound}.
   */
  readonly clockDriftBound: number;
}

/**
 * Heartbeats every 50 ms and elections after 300 to 600 ms, suitable for nodes in one data centre. Clock rates may
 * differ by a factor of two, which gives a lease of 112 ms.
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
 * The minimum throughput assumed for a large request, from the client to the leader and on to a follower: 0.4 Mbit/s.
 * Timeouts are extended by the transfer time at this rate. Otherwise retries of a request that is still in transit
 * would saturate a slow link.
 */
export const slowestBytesPerMs = 50;
