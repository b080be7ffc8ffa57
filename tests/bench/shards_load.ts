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

/** Resolves after `durationMs`. */
export function waitMs(durationMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, durationMs));
}
