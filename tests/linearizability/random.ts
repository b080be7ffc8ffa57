/**
 * Random choices for histories.
 *
 * @module
 */

/** Returns a random integer in [0, count). `random` returns numbers in [0, 1). */
export function below(random: () => number, count: number): number {
  return Math.floor(random() * count);
}

/** Returns a random element of `values`. */
export function pick<Value>(random: () => number, values: readonly Value[]): Value {
  const place = below(random, values.length);
  for (const value of values.slice(place)) return value;
  throw new RangeError("Cannot pick from an empty list");
}
