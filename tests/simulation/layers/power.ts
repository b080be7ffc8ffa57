/**
 * A power that is the same on every runtime.
 *
 * @module
 */

/** Like `**` for a natural exponent. V8 and Bun round `**` differently, which would give a seed different traces. */
export function power(base: number, exponent: number): number {
  return exponent === 0 ? 1 : base * power(base, exponent - 1);
}
