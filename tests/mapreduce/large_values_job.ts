/**
 * A job whose map tasks each emit 16 MiB of values, spread over a thousand keys. The job has no `combine` function, so
 * all values reach the reduce tasks.
 *
 * @module
 */
import type { KeyValue } from "../../mapreduce/mod.ts";

/** The size of the values that one map task emits, in MiB. */
export const mebibytesPerMap = 16;

/** Yields values of 1 KiB each. */
export function* map(filename: string): Iterable<KeyValue> {
  for (let index = 0; index < mebibytesPerMap * 1024; index++) {
    yield { key: `key-${index % 1000}`, value: `${filename} ${index} `.padEnd(1024, "x") };
  }
}

/** Returns the total number of characters in the values. */
export function reduce(_key: string, values: Iterable<string>): string {
  let characters = 0;
  for (const value of values) characters += value.length;
  return String(characters);
}
