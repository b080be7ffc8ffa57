/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state numbers its commands, and those numbers are the ids of its sessions and leases, its fencing tokens and its watch
 * positions. A client may carry such a number into another cluster at the same addresses, which was rebuilt from
 * scratch or restored a second time. If that cluster had issued the same number, two clients would share a session or a
 * lock.
 *
 * So whenever a state starts a new history, its sequence number jumps by an amount that grows with the wall clock. A
 * later cluster then issues higher numbers than an earlier cluster that was restored equally often, provided that the
 * clock has not gone back and the earlier cluster averaged fewer than 64,000 commands a second. Otherwise the ranges
 * can overlap, but a collision still requires two clients with exactly the same number. Current clients do not depend
 * on this: they compare cluster ids.
 *
 * All of this is replicated: the formulas must never change.
 *
 * @module
 */

/** With this rate the numbers stay below `maxCounter`, 2^48, until the year 2109. */
const numbersPerMs = 64;

/** Times are taken modulo this period, which ends in 2091, so that a badly wrong clock cannot exhaust the numbers. */
const periodMs = 7 * 2 ** 39;

/**
 * The minimum that a restored or recovered state skips: a month at 100,000 commands a second. The lost commands also
 * had sequence numbers, which clients may still be using.
 */
export const skippedNumbers: number = 2 ** 38;

/** Returns the sequence number with which a new cluster starts. */
export function firstSequence(clusterTimeMs: number): number {
  return numbersPerMs * (Math.floor(clusterTimeMs) % periodMs);
}

/**
 * Returns the sequence number at which a state saved at cluster time `savedMs` resumes when it is restored or recovered
 * at `nowMs`. The result is at least {@link skippedNumbers} above `sequence`, and at least a new cluster's first number
 * plus an offset. The offset is how far the state was already ahead of the clock, rounded to whole steps, plus one
 * step. It is therefore the same for all backups of a cluster, and the later restore gets the higher numbers.
 */
export function sequenceAfterLoss(sequence: number, savedMs: number, nowMs: number): number {
  const step = 2 * skippedNumbers;
  const steps = 1 + Math.max(0, Math.round((sequence - firstSequence(savedMs)) / step));
  // Two restores get different numbers even if the clock is behind the state's time.
  const resumedMs = savedMs + Math.abs(nowMs - savedMs);
  return Math.max(sequence + skippedNumbers, firstSequence(resumedMs) + steps * step);
}
