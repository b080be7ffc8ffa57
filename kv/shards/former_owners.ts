/**
 * Traces the former owners of a shard through the configurations. The controller keeps every configuration.
 *
 * @module
 */
import type { CopySource } from "./commands.ts";
import { copyAfter, isGivenUp, noGroup, type ShardConfiguration, type ShardCopy } from "./config.ts";

/** Returns the configuration with the given number. */
export type ConfigurationAt = (number: number) => Promise<ShardConfiguration>;

/** How a group gained a shard. */
export interface Gain {
  /** The number of the configuration that gave the shard to the group. */
  readonly gainedAt: number;
  /** The copy that the group fetches, or null if the shard never had an owner. */
  readonly source: ShardCopy | null;
}

/**
 * Returns when and from where `group` gained the shard. A group may own a shard several times; this function looks at
 * the period of ownership that ends with configuration `frozenAt`.
 */
export async function gainOf(shard: number, { group, frozenAt }: ShardCopy, at: ConfigurationAt): Promise<Gain> {
  // The group owned the shard in configuration frozenAt - 1. Go back to the first configuration of that period.
  let gainedAt = frozenAt - 1;
  let before = await at(gainedAt - 1);
  while ((before.shards[shard] ?? noGroup) === group) {
    gainedAt--;
    before = await at(gainedAt - 1);
  }
  return { gainedAt, source: copyAfter(before, shard) };
}

/**
 * Returns the copy to fetch instead of `missing`, whose holder was given up (declared permanently dead). The
 * replacement is the older copy that the dead group itself was supposed to fetch. If the holder of that copy was given
 * up too, the search continues with earlier owners. Returns null if there is no replacement. The configuration `newest`
 * determines which groups were given up.
 */
export async function replacementFor(
  shard: number,
  missing: ShardCopy,
  newest: ShardConfiguration,
  at: ConfigurationAt,
): Promise<CopySource | null> {
  let copy: ShardCopy | null = missing;
  while (copy !== null && isGivenUp(newest, copy.group)) copy = (await gainOf(shard, copy, at)).source;
  return copy === null ? null : { ...copy, since: newest.number };
}
