/**
 * Counts how often each word occurs. A word is a sequence of letters together with their Unicode combining marks and
 * zero-width joiners. Without the marks and joiners, Hindi or Persian words would be split.
 *
 * @module
 */
import type { KeyValue } from "../job.ts";

/** `mapLine` remembers no earlier line, so several workers may share a large file. */
export const independentLines = true;

/** Yields each word with a count of 1. */
export function* mapLine(line: string): Iterable<KeyValue> {
  for (const word of line.match(/(?:\p{Letter}[\p{Mark}\p{Join_Control}]*)+/gu) ?? []) {
    yield { key: word, value: "1" };
  }
}

/** Returns the sum. */
export function reduce(_key: string, values: Iterable<string>): string {
  let count = 0;
  for (const value of values) count += Number(value);
  return String(count);
}

/** Addition is associative, so `reduce` also serves as the combiner. */
export const combine: typeof reduce = reduce;
