/**
 * Finds the lines that match a regular expression, which is given as `--parameter pattern=…`.
 *
 * @module
 */
import type { JobContext, KeyValue } from "../job.ts";

/**
 * Yields each matching line, keyed by file name and line number. Line numbers are zero-padded, so that they sort
 * correctly.
 */
export function* map(filename: string, contents: string, { parameters }: JobContext): Iterable<KeyValue> {
  const { pattern } = parameters;
  if (pattern === undefined) throw new Error("Cannot search: add --parameter pattern=…");
  const expression = new RegExp(pattern, "u");
  for (const [index, line] of contents.split(/\r?\n/).entries()) {
    if (expression.test(line)) yield { key: `${filename}:${String(index + 1).padStart(8, "0")}`, value: line };
  }
}

/** Returns the line unchanged. */
export function reduce(_key: string, values: Iterable<string>): string {
  return [...values].join("\n");
}
