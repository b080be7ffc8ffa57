/**
 * Reconstructs the configurations that a restored controller lacks; see step 3 in `state.ts`.
 *
 * @module
 */
import type { UnfinishedMove } from "./configurations.ts";
import { type GroupId, type Groups, groupsOf, type KnownGroup, noGroup, type ShardConfiguration } from "../config.ts";

/**
 * Reconstructs the configurations between `below` and `above`, and returns the first `limit` of them. Each of the
 * unfinished `moves` is placed at the configuration number that the groups have recorded for it.
 *
 * All other moves are either complete, or have been applied by neither the old nor the new owner. Their original
 * configuration numbers are unknown, so they are placed as early as possible. If a completed move were placed too late,
 * the new owner could be at a configuration that still lists the old owner.
 */
export function configurationsBetween(
  below: ShardConfiguration,
  above: ShardConfiguration,
  moves: readonly UnfinishedMove[],
  limit = Infinity,
): ShardConfiguration[] {
  const count = Math.min(limit, above.number - below.number - 1);
  const rows = Array.from({ length: count }, () => [...above.abandoned ?? above.shards]);
  const isBetween = ({ at }: UnfinishedMove): boolean => below.number < at && at <= above.number;
  const byShard = Map.groupBy(moves.filter(isBetween), ({ shard }) => shard);
  for (const [shard, own] of byShard) {
    let from = 0;
    for (const move of own.sort((left, right) => left.at - right.at)) {
      const position = move.at - below.number - 1;
      for (const row of rows.slice(from, position)) row[shard] = move.from;
      const row = rows[position];
      if (row !== undefined && move.to !== noGroup) row[shard] = move.to;
      from = Math.max(from, move.to === noGroup ? position : position + 1);
    }
  }
  return rows.map((shards, position) => configurationOf(below.number + 1 + position, shards, above));
}

/** Returns a configuration with these owners; all other fields come from a later configuration. */
function configurationOf(number: number, shards: readonly GroupId[], later: ShardConfiguration): ShardConfiguration {
  const known: Record<GroupId, KnownGroup> = {};
  for (const [group, one] of Object.entries(later.known)) {
    known[Number(group)] = one.givenUpAt > number ? { ...one, givenUpAt: 0 } : one;
  }
  const groups: Record<GroupId, readonly string[]> = {};
  for (const group of [...groupsOf(later), ...shards]) {
    if (group !== noGroup) groups[group] = known[group]?.servers ?? [];
  }
  return { ...later, number, shards, groups: groups as Groups, known, abandoned: null };
}
