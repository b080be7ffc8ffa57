/**
 * Counts work for the simulator's cost model (`raft/testing/processor.ts`), in which work takes time and a turn of the
 * event loop has a budget. In production nothing reads the count, and counting costs one addition.
 *
 * @module
 */

/** A typed array, because a variable would allocate on each addition once it exceeds the range of small integers. */
const total = new Float64Array(1);

/**
 * Records work. One unit is one entry, key, history slot, watch, session or call visited. Call it wherever the length
 * of a loop depends on the data.
 */
export function countWork(units = 1): void {
  total[0] = workDone() + units;
}

/** Returns the units counted so far in this process. */
export function workDone(): number {
  return total[0] ?? 0;
}
