/** Reduce tasks that report how many of them run concurrently. */
import type { JobContext, KeyValue } from "../../../mapreduce/mod.ts";
import { countPresent, scratchOf } from "./presence.ts";

export function map(): KeyValue[] {
  return [..."abcdefghij"].map((key) => ({ key, value: "1" }));
}

export async function reduce(_key: string, _values: Iterable<string>, context: JobContext): Promise<string> {
  return String(await countPresent(scratchOf(context), "reduce"));
}

/** Assigns each of the ten keys to its own reduce task. */
export function partition(key: string): number {
  return key.charCodeAt(0) - "a".charCodeAt(0);
}
