/**
 * The seeds of simulations. Those of CI are fixed. `test:weekly` adds fresh ones, which follow from the commit.
 *
 * @module
 */
import process from "node:process";
import { scaled, scaledShare } from "./scaled.ts";

const offset = Number(process.env.SEED_OFFSET ?? 0);
if (!Number.isSafeInteger(offset) || offset < 0) {
  throw new RangeError(`Cannot use SEED_OFFSET=${process.env.SEED_OFFSET}: expected an integer of at least 0`);
}

/** Shifts a seed by `SEED_OFFSET`. */
export function freshSeed(seed: number): number {
  return offset + seed;
}

/** Returns `scaled(count)` seeds: first the fixed ones that CI runs, and then fresh ones. */
export function seeds(count: number): number[] {
  const lastFixed = Math.ceil(count * scaledShare);
  const numbers = Array.from({ length: scaled(count) }, (_, at) => at + 1);
  return numbers.map((seed) => seed <= lastFixed ? seed : freshSeed(seed));
}
