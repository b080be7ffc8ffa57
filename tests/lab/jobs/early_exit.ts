/** Word count with some slow reduce tasks. An idle worker must not exit before those tasks complete. */
import { mapLine as mapWords, reduce as sum } from "../../../mapreduce/samples/word_count.ts";

export const mapLine: typeof mapWords = mapWords;

let hasWaited = false;

export async function reduce(key: string, values: Iterable<string>): Promise<string> {
  if (!hasWaited && /^[aeiou]/.test(key)) {
    hasWaited = true;
    await new Promise((resolve) => setTimeout(resolve, 3000));
  }
  return sum(key, values);
}
