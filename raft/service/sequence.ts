/**
 * Keeps the sequence numbers of different clusters apart.
 *
 * A state numbers its commands, and those numbers are the ids of its sessions and leases, its fencing tokens and its watch
 * positions. A client may carry one into another cluster at the same addresses: one that was rebuilt from nothing, or
 * restored a second time. If that cluster had issued the same number, two clients would share a session or a lock.
 *
 * So wherever a state starts a new history, its sequence jumps by an amount that grows with the wall clock. A later
 * cluster then issues higher numbers than an earlier one, provided that the clock has not gone back and the earlier one
 * averaged fewer than 64,000 commands a second over its life. Otherwise the ranges can overlap, but a collision still takes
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

/** Ages are taken modulo this, about four years, for the same reason. */
const agePeriodMs = 2 ** 37;

/**
 * The minimum that a restored or recovered state skips: a month of 100,000 commands a second. Commands between that state
 * and the loss had numbers, too, and clients may still use them.
 */
export const skippedNumbers: number = 2 ** 38;

/** Returns the sequence number with which a new cluster begins. */
export function firstSequence(clusterTimeMs: number): number {
  return numbersPerMs * (Math.floor(clusterTimeMs) % periodMs);
}

/** Returns how many numbers a state skips that is restored or recovered when it is `ageMs` milliseconds old. */
export function skippedAfterLoss(ageMs: number): number {
  return skippedNumbers + numbersPerMs * (Math.floor(ageMs) % agePeriodMs);
}
