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
