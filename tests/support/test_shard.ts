/**
 * Splits a run of tests among several jobs: `--shard=2/3` runs the second of three parts.
 *
 * @module
 */

export const shardFlag = "--shard";

/** One of `count` parts. `number` begins at 1. */
export interface Shard {
  readonly number: number;
  readonly count: number;
}

/** Returns the shard that the arguments name, or the whole run. Returns null if the flag is malformed. */
export function shardIn(args: readonly string[]): Shard | null {
  const flag = args.findLast((argument) => argument.startsWith(shardFlag)) ?? `${shardFlag}=1/1`;
  const [, number = 0, count = 0] = /^--shard=(\d+)\/(\d+)$/.exec(flag)?.map(Number) ?? [];
  return number >= 1 && number <= count ? { number, count } : null;
}

/** Returns a shard's items. Neighbours tend to cost the same, so they are dealt out in turn. */
export function itemsOf<Item>({ number, count }: Shard, items: readonly Item[]): Item[] {
  return items.filter((_, at) => at % count === number - 1);
}

/** Returns a shard's modules, whatever their order. */
export function modulesOf(shard: Shard, modules: readonly string[]): string[] {
  return itemsOf(shard, modules.toSorted());
}

/** Returns a shard's part of `total` consecutive seeds. */
export function seedsOf(
  { number, count }: Shard,
  firstSeed: number,
  total: number,
): { firstSeed: number; seeds: number } {
  const start = Math.floor(total * (number - 1) / count);
  const end = Math.floor(total * number / count);
  return { firstSeed: firstSeed + start, seeds: end - start };
}
