/**
 * Finds the k most frequent words, where k is given by `--parameter k=…` (default 10). `map` emits all pairs under one
 * key, so that a single call of `reduce` sees every word.
 *
 * @module
 */
import type { JobContext, KeyValue } from "../job.ts";

/** Yields each word of the file with its count, all under the same key. */
export function* map(_filename: string, contents: string): Iterable<KeyValue> {
  const counts = new Map<string, number>();
  for (const [word] of contents.matchAll(/(?:\p{Letter}[\p{Mark}\p{Join_Control}]*)+/gu)) {
    counts.set(word, (counts.get(word) ?? 0) + 1);
  }
  for (const [word, count] of counts) yield { key: "top", value: `${word} ${count}` };
}

/** Sums the counts and returns the k most frequent words. Equally frequent words are in alphabetical order. */
export function reduce(_key: string, values: Iterable<string>, { parameters }: JobContext): string {
  const counts = new Map<string, number>();
  for (const value of values) {
    const [word = "", count = "0"] = value.split(" ");
    counts.set(word, (counts.get(word) ?? 0) + Number(count));
  }
  const ranked = [...counts].sort(([a, m], [b, n]) => n - m || (a < b ? -1 : 1));
  return ranked.slice(0, Number(parameters["k"] ?? 10)).map(([word, count]) => `${word} ${count}`).join(", ");
}
