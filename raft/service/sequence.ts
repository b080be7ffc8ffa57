/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state numbers its commands, and those numbers are the ids of its sessions and leases, its fencing tokens and its watch
 * positions. A client may carry one into another cluster at the same addresses: one that was rebuilt from nothing, or
 * restored a second time. If that cluster had issued the same number, two clients would share a session or a lock.
 *
 * So wherever a state starts a new history, its sequence jumps by an amount that grows with the wall clock. A later
 * cluster then issues higher numbers than an earlier one with as many restores behind it, provided that the clock has not gone
 * back and the earlier one averaged fewer than 64,000 commands a second. Otherwise the ranges can overlap, but a collision still takes
 * two clients with exactly the same number. Current clients do not depend on this: they compare cluster ids.
 *
 * All of this is replicated: the formulas must never change.
 *
 * @module
 */

/** With this rate the numbers stay below `maxCounter`, 2^48, until the year 2109. */
const numbersPerMs = 64;

/** Times are taken modulo this, the year 2091, so that a clock that is far off cannot exhaust the numbers. */
const periodMs = 7 * 2 ** 39;

/**
 * The minimum that a restored or recovered state skips: a month of 100,000 commands a second. Commands between that state
 * and the loss had numbers, too, and clients may still use them.
 */
export const skippedNumbers: number = 2 ** 38;

/** Returns the sequence number with which a new cluster begins. */
export function firstSequence(clusterTimeMs: number): number {
  return numbersPerMs * (Math.floor(clusterTimeMs) % periodMs);
}

/**
 * Returns the sequence number with which a state of the cluster time `savedMs` continues when it is restored or recovered at
 * `nowMs`: at least {@link skippedNumbers} higher, and that of a new cluster plus a lead. The lead is what the state had over the
 * clock already, rounded, and one more step. So it is the same for all backups of a cluster, and the later restore wins.
 */
export function sequenceAfterLoss(sequence: number, savedMs: number, nowMs: number): number {
  const step = 2 * skippedNumbers;
  const steps = 1 + Math.max(0, Math.round((sequence - firstSequence(savedMs)) / step));
  // Two restores differ also if the clock is behind the state's.
  const resumedMs = savedMs + Math.abs(nowMs - savedMs);
  return Math.max(sequence + skippedNumbers, firstSequence(resumedMs) + steps * step);
}
