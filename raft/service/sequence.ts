/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state machine numbers its commands. These numbers serve as session ids, lease ids, fencing tokens and watch
 * positions. A client may carry such a number into another cluster at the same addresses, if the cluster was rebuilt
 * from scratch or restored a second time. If the new cluster had issued the same number, two clients would share a
 * session or a lock.
 *
 * So whenever a cluster is created, restored or recovered, its sequence number jumps by an amount that grows with the
 * wall-clock time. Of two clusters that have gone through the same number of restores, the one that started later
 * therefore issues the higher numbers. This holds if the clock has not gone back and the earlier cluster averaged fewer
 * than 64,000 commands a second. Otherwise the ranges can overlap, but a collision still requires two clients with
 * exactly the same number. Clients of the current release do not depend on this scheme, because they compare cluster
 * ids.
 *
 * These formulas affect the replicated state, so they must never change.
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
 * commands a second. Skipping is necessary because clients may still be using the sequence numbers of commands that are
 * missing from the restored or recovered state.
 */
export const skippedNumbers: number = 2 ** 38;

/** Returns the sequence number with which a new cluster starts. */
export function firstSequence(clusterTimeMs: number): number {
  return numbersPerMs * (Math.floor(clusterTimeMs) % periodMs);
}

/**
 * Returns the sequence number at which a restored or recovered state resumes. The state was saved at cluster time
 * `savedMs`, and is restored at `nowMs`.
 *
 * The result is the larger of two numbers. One is `sequence` plus {@link skippedNumbers}. The other is the number with
 * which a new cluster would start now, plus an offset.
 *
 * The offset is a whole number of steps of `2 * skippedNumbers`. Earlier restores may have put `sequence` ahead of
 * `firstSequence(savedMs)`. The offset is that lead, rounded to whole steps, plus one step for this restore. Because of
 * the rounding, different backups of a cluster normally get the same offset. The result then depends only on the time
 * of the restore, so a later restore gets higher numbers than an earlier one.
 */
export function sequenceAfterLoss(sequence: number, savedMs: number, nowMs: number): number {
  const step = 2 * skippedNumbers;
  const steps = 1 + Math.max(0, Math.round((sequence - firstSequence(savedMs)) / step));
  // If the clock is behind `savedMs`, use the distance between them, so that two restores still get different numbers.
  const resumedMs = savedMs + Math.abs(nowMs - savedMs);
  return Math.max(sequence + skippedNumbers, firstSequence(resumedMs) + steps * step);
}
