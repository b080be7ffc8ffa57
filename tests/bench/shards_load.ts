/**
 * What the measurements of sharded stores on real processes have in common.
 *
 * @module
 */
import type { LocalShards } from "../../shell/process/local_cluster.ts";

/** Where the servers of a group listen. */
export function serversOf(shards: LocalShards, group: number): readonly string[] {
  return shards.groups.get(group)?.map((child) => child.settings.listen) ?? [];
}

/** The middle of some numbers; 0 for none. */
export function median(numbers: readonly number[]): number {
  return numbers.toSorted((left, right) => left - right)[Math.floor(numbers.length / 2)] ?? 0;
}

/** Resolves after the time. */
export function waitMs(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}
