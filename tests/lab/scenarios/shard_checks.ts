/**
 * Helpers shared by the two sharded store suites of MIT 6.5840, from 2024 and 2025.
 *
 * @module
 */
import {
  groupsOf,
  noGroup,
  type Placement,
  type ShardChange,
  type ShardConfiguration,
} from "../../../kv/shards/config.ts";
import { demand } from "../harness/world.ts";

/** The environment variable that overrides the number of shards in both suites. */
export const shardsVariable = "BALSA_LAB_SHARDS";

/** The number of shards in the 2024 suite and in the 2025 suite. */
export const shardCount2024 = (): number => Number(Deno.env.get(shardsVariable) ?? 10);
export const shardCount2025 = (): number => Number(Deno.env.get(shardsVariable) ?? 12);

/** Fails unless every shard belongs to an existing group, and the groups' shard counts differ by at most one. */
export function checkEven(placement: Placement): void {
  const counts = new Map(groupsOf(placement).map((group) => [group, 0]));
  for (const [shard, group] of placement.shards.entries()) {
    const isRight = counts.size === 0 ? group === noGroup : counts.has(group);
    demand(isRight, () => `shard ${shard} belongs to group ${group}, which does not exist`);
    counts.set(group, (counts.get(group) ?? 0) + 1);
  }
  if (groupsOf(placement).length === 0) return;
  const [max, min] = [Math.max(...counts.values()), Math.min(...counts.values())];
  demand(max - min <= 1, () => `one group has ${max} shards, but another has only ${min}`);
}

/** Returns the new configuration. Fails unless the change was applied. */
export function changed(change: ShardChange): ShardConfiguration {
  demand(change.kind === "changed", () => `the change returned ${change.kind}`);
  return change.configuration;
}
