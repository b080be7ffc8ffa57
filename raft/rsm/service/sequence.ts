/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state machine numbers its commands. These numbers serve as session ids, lease ids, fencing tokens and watch
 * positions, and key versions continue above them after a loss. An operator may replace a cluster with a new one at the
 * same addresses, by a restore, a recovery or a rebuild from scratch. A client may then present a number from the old
 * cluster to the new cluster, and a resource may have recorded the old cluster's fencing token.
 *
 * A backup knows nothing of the clusters that were restored from it, or from later backups. Only the wall clock can
 * order them all. So each time has a number ({@link SequenceScale}), and these invariants hold, for plain states and
 * for shards:
 *
 * 1. **A restored or recovered state resumes at the number of that moment**, whatever it has been through. So it issues
 *    higher numbers than every state that began earlier. This requires that no clock was wrong, and that the earlier
 *    state averaged fewer commands than its scale has numbers.
 * 2. **A new state starts a margin below that number.** Its first restore or recovery therefore issues higher numbers
 *    even if a clock is months behind. In return, a new state that replaces a restored or recovered one within that
 *    margin issues lower numbers.
 * 3. **No state resumes below its own number.** One that is ahead of the clock stays ahead by whole steps.
 * 4. **No series of losses exhausts the numbers**, which end at `maxCounter` (2^48), because a loss adds no offset.
 * 5. **Invariant 1 covers the states of earlier releases.** Up to cluster version 12, each loss added a step to a plain
 *    state, and half a step to a restored shard. The scales lie above 64 such losses in a row.
 *
 * If the conditions fail, ranges of numbers can overlap, but a collision still requires two clients with exactly the
 * same number. Clients of the current release do not depend on this scheme, because they compare cluster ids.
 *
 * These formulas affect the replicated state, so they must never change.
 *
 * @module
 */

/**
 * The least that a restore or recovery added to the sequence number up to cluster version 12. It corresponds to a month
 * at 100,000 commands a second.
 */
export const skippedNumbers: number = 2 ** 38;

/** The unit of offsets: 100 days on a cluster's scale. */
export const step: number = 2 * skippedNumbers;

/** How the sequence numbers of a state relate to the wall clock. */
export interface SequenceScale {
  /** Numbers reserved per millisecond. The state must average fewer commands than this. */
  readonly numbersPerMs: number;
  /** The offset of all numbers, in steps. */
  readonly steps: number;
  /** Times are taken modulo this period, so that a badly wrong clock cannot exhaust the numbers. */
  readonly periodMs: number;
}

/**
 * The scale of a cluster's whole state. Its offset takes an eighth of the numbers. Its first period ends in 2083, and
 * leaves a sixteenth of them unused.
 */
export const clusterScale: SequenceScale = { numbersPerMs: 64, steps: 64, periodMs: 13 * 2 ** 38 };

/**
 * The scale of a shard. It needs no offset, because earlier releases counted the time of a restored shard from 2020, and
 * added none for a recovery.
 */
export const shardScale: SequenceScale = { numbersPerMs: 16, steps: 0, periodMs: 7 * 2 ** 39 };

/** Returns the number of a time, without the offset of its scale. */
export function withoutOffset(timeMs: number, scale: SequenceScale): number {
  return scale.numbersPerMs * (Math.floor(timeMs) % scale.periodMs);
}

/**
 * Normally this is `nowMs`. If the clock is behind `savedMs`, the difference is added to `savedMs`. Clamping to `savedMs`
 * would give two restores the same numbers.
 */
export function resumedMsOf(savedMs: number, nowMs: number): number {
  return savedMs + Math.abs(nowMs - savedMs);
}

/** Returns the sequence number with which a new state starts; see invariant 2. */
export function firstSequence(clusterTimeMs: number, scale: SequenceScale): number {
  return Math.max(0, withoutOffset(clusterTimeMs, scale) + (scale.steps - 1) * step);
}

/**
 * Returns the sequence number at which a restored or recovered state resumes. The state was saved with the number
 * `sequence` at cluster time `savedMs`, and resumes at `nowMs`.
 */
export function sequenceAfterLoss(sequence: number, savedMs: number, nowMs: number, scale: SequenceScale): number {
  const byClock = withoutOffset(resumedMsOf(savedMs, nowMs), scale);
  const neededSteps = Math.ceil((sequence - byClock) / step);
  return byClock + Math.max(scale.steps, neededSteps) * step;
}
