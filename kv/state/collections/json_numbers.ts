/**
 * Finds the integers in JSON that a 64-bit float, and therefore an index, cannot tell from their neighbours.
 *
 * @module
 */
import { truncate } from "../../../raft/common/encoding/truncate.ts";

/** The strings and numbers of well-formed JSON. A reviver would recurse, and replicas differ in their stacks. */
export const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|[-\d][-+.\deE]*/g;

/** Whether a token is written as an integer, and is beyond 2^53. Replicated. */
export function isLongInteger(token: string): boolean {
  return token.length >= 16 && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
}

/** Returns why a query cannot compare with the values in some well-formed JSON; null if it can. */
export function longIntegerProblem(json: string): string | null {
  const long = json.match(jsonToken)?.find(isLongInteger);
  if (long === undefined) return null;
  return `numbers are compared as 64-bit floats, which cannot tell ${truncate(long, 40)} from its neighbours; ` +
    "to match those too, append .0 to it";
}
