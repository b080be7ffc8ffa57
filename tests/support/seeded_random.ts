/**
 * Seeded random numbers, so that a failing test can be reproduced from its seed.
 *
 * @module
 */
import { SeededRandom } from "../../raft/testing/seeded_random.ts";

/** Returns the simulator's generator, {@link SeededRandom}, as a drop-in replacement for `Math.random`. */
export function seededRandom(seed: number): () => number {
  const random = new SeededRandom(seed);
  return () => random.next();
}

/**
 * Returns the time in milliseconds until the next event of a Poisson process with `perMinute` events per minute. The
 * result is rounded to microseconds. Runtimes differ in the last bit of a logarithm, so without rounding the same
 * seed would give different runs.
 */
export function pauseMs(random: SeededRandom, perMinute: number): number {
  return Math.round(-Math.log(1 - random.next()) * 60_000_000 / perMinute) / 1000;
}
