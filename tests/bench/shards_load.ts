/**
 * Helpers shared by the measurements of sharded stores on real processes.
 *
 * @module
 */
import type { LocalShards } from "../../shell/process/local_cluster.ts";

/** Returns the addresses of a group's servers. */
export function serversOf(shards: LocalShards, group: number): readonly string[] {
  return shards.groups.get(group)?.map((child) => child.settings.listen) ?? [];
}

/** Returns the median, or 0 for an empty array. */
export function median(numbers: readonly number[]): number {
  return numbers.toSorted((left, right) => left - right)[Math.floor(numbers.length / 2)] ?? 0;
}

/** Resolves after `durationMs`. */
export function waitMs(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}
