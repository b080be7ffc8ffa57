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
  /** Duration of a tick, in milliseconds. Must be positive. Heartbeats and election timeouts are counted in ticks. */
  readonly tickMs: number;
  /** Heartbeat interval, in ticks. Must be at least 1. */
  readonly heartbeatTicks: number;
  /**
   * Minimum election timeout, in ticks. The actual timeout is chosen at random between this value and twice this value.
   * Must be greater than `2 * heartbeatTicks`.
   */
  readonly electionTimeoutTicks: number;
  /**
   * The maximum ratio between the rates of two nodes' monotonic clocks. Must be at least 1. Only lease reads rely on
   * it. A larger bound gives a shorter lease. See {@link RaftConfig.clockDriftBound}.
   */
  readonly clockDriftBound: number;
}

/**
 * The default timing, suitable for nodes in one data centre. The heartbeat interval is 50 ms, and the election timeout
 * is 300 to 600 ms. Clock rates may differ by a factor of two, which gives a leader lease of 112 ms.
 *
 * It also works between distant nodes:
 *
 * - The election timeout need not grow with distance, because it measures silence rather than latency.
 * - A transfer of leadership to a distant voter may need several attempts if the near voters are a majority.
 * - Lease reads avoid the quorum's round trip only while that takes under about 60 ms, because each heartbeat starts a
 *   new lease.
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
 * Minimum assumed transfer rate (0.4 Mbit/s) for a large request on its way from the client through the leader to a
 * follower. Timeouts are extended by the transfer time at this rate. Otherwise, a request would time out while it is
 * still in transit, and its retries would saturate a slow link.
 */
export const slowestBytesPerMs = 50;
