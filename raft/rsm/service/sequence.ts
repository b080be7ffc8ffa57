/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state machine numbers its commands. These numbers serve as session ids, lease ids, fencing tokens and watch
 * positions. An operator may replace a cluster with a new one at the same addresses, by rebuilding it from scratch or
 * by restoring a backup a second time. A client may then present a number from the old cluster to the new cluster. If
 * the new cluster had issued the same number, two clients would share a session or a lock.
 *
 * So whenever a cluster is created, restored or recovered, its sequence number jumps by an amount that grows with the
 * wall-clock time. Suppose that two clusters have gone through the same number of restores. Then the cluster that
 * started later issues the higher numbers. This holds if the clock has not gone back and the earlier cluster averaged
 * fewer than 64,000 commands a second. Otherwise the ranges can overlap, but a collision still requires two clients
 * with exactly the same number. Clients of the current release do not depend on this scheme, because they compare
 * cluster ids.
 *
 * A restore skips 100 days' worth of numbers. So a replacement issues lower numbers if the former cluster had been
 * restored more often. It can also do so if both come from different backups of a restored cluster, and the
 * replacement's backup was taken over 50 days after that restore.
 *
 * Plain states and shards resume after a loss through {@link sequenceAfterLoss}, each on its own scale:
 *
 * 1. A state resumes at the clock's number plus an offset of whole steps, and never below its own number.
 * 2. Of two states that resume with the same offset, the later one issues higher numbers, whatever either has lost.
 * 3. Repeated recoveries do not exhaust the numbers, because the offset stops growing.
 *
 * These formulas affect the replicated state, so they must never change.
 *
 * The replacement of a sharded store issues higher tokens only if the former store averaged under 16,000 commands a
 * second for each shard, and less with over 256 shards. A shard's tokens can also drop if it has been through both a
 * restore and the recovery or loss of a group: for example, if you restore a backup from before a recovery. Such a
 * shard's numbers can be months ahead of the clock. They can repeat only if it loses entries again just as the clock
 * passes the lost numbers.
 *
 * @module
 */

/**
 * Sequence numbers reserved per millisecond of wall-clock time. At this rate the numbers stay below `maxCounter` (2^48)
 * until the year 2109.
 */
const numbersPerMs = 64;

/**
 * Times are taken modulo this period, so that a badly wrong clock cannot exhaust the numbers. The first period ends in
 * 2091.
 */
const periodMs = 7 * 2 ** 39;

/**
 * Minimum amount by which a restore or recovery advances the sequence number. It corresponds to a month at 100,000
 * commands a second. The restored or recovered state may lack the latest commands. Clients may still be using the
 * sequence numbers of those commands, so these numbers must not be issued again.
 */
export const skippedNumbers: number = 2 ** 38;

/** How the sequence numbers of a state relate to the wall clock. */
export interface SequenceScale {
  /** Numbers reserved per millisecond. The state must average fewer commands than this. */
  readonly numbersPerMs: number;
  /** Each loss adds a step to the offset, as a margin for wrong clocks, until the offset has this many. */
  readonly maxSteps: number;
}

/** The scale of a cluster's whole state. Its steps take at most an eighth of the numbers. */
export const clusterScale: SequenceScale = { numbersPerMs, maxSteps: 64 };

/** The scale of restores, which a store recognizes by their gap, and of recoveries before cluster version 10. */
export const unboundedScale: SequenceScale = { numbersPerMs, maxSteps: Infinity };

function numberAt(timeMs: number, scale: SequenceScale): number {
  return scale.numbersPerMs * (Math.floor(timeMs) % periodMs);
}

/** Returns the sequence number with which a new cluster starts. */
export function firstSequence(clusterTimeMs: number): number {
  return numberAt(clusterTimeMs, clusterScale);
}

/**
 * Returns the sequence number at which a restored or recovered state resumes. The state was saved at cluster time
 * `savedMs`, and is restored at `nowMs`.
 *
 * The result is the larger of two numbers. One is `sequence` plus {@link skippedNumbers}. The other is the number with
 * which a new cluster would start now, plus an offset.
 *
 * The offset is measured in steps of `2 * skippedNumbers`. Each restore adds one step, so after earlier restores
 * `sequence` is already ahead of `firstSequence(savedMs)`. The offset is the difference between those two numbers,
 * rounded to whole steps, plus one step for this restore. Because of the rounding, different backups of a cluster
 * normally get the same offset. The result then depends only on the time of the restore, so a later restore gets higher
 * numbers than an earlier one.
 *
 * Beyond the `maxSteps` of the scale, the offset has only as many steps as it takes to reach `sequence`.
 */
export function sequenceAfterLoss(
  sequence: number,
  savedMs: number,
  nowMs: number,
  scale: SequenceScale = unboundedScale,
): number {
  const step = 2 * skippedNumbers;
  const steps = 1 + Math.max(0, Math.round((sequence - numberAt(savedMs, scale)) / step));
  // Normally this is `nowMs`. If the clock is behind `savedMs`, add the difference to `savedMs`. Clamping to `savedMs`
  // would give two restores the same numbers.
  const resumedMs = savedMs + Math.abs(nowMs - savedMs);
  const byClock = numberAt(resumedMs, scale);
  if (steps <= scale.maxSteps) return Math.max(sequence + skippedNumbers, byClock + steps * step);
  const neededSteps = Math.ceil((sequence - byClock) / step);
  return byClock + Math.max(scale.maxSteps, neededSteps) * step;
}
