/**
 * Binary search.
 *
 * @module
 */

/** Returns the first integer in [0, end) that passes `test`, or else `end`. All later ones must pass too. */
export function bisect(end: number, test: (position: number) => boolean): number {
  let low = 0;
  let high = end;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (test(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}
