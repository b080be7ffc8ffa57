/**
 * The deliberate exceptions to the rules. A regression does not belong here.
 *
 * @module
 */

export interface Exception {
  readonly cells: RegExp;
  readonly checks: RegExp;
  /** The factor by which these checks may exceed their limits. */
  readonly factor: number;
  readonly reason: string;
}

export const exceptions: readonly Exception[] = [];
