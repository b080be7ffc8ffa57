/**
 * For each word, lists how many files contain the word, and the names of those files.
 *
 * @module
 */
import type { KeyValue } from "../job.ts";

/** Yields each word of the file once, with the file's name. */
export function* map(filename: string, contents: string): Iterable<KeyValue> {
  const words = new Set(contents.match(/(?:\p{Letter}[\p{Mark}\p{Join_Control}]*)+/gu));
  for (const word of words) yield { key: word, value: filename };
}

/** Returns the number of files, followed by the file names. */
export function reduce(_key: string, values: Iterable<string>): string {
  const filenames = [...values].sort();
  return `${filenames.length} ${filenames.join(",")}`;
}
