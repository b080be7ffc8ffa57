/**
 * Range reads across shards: how many entries to request from each shard, and how to merge their pages into one.
 *
 * @module
 */
import type { KeyAndVersion, Page } from "../../client/options.ts";
import { maxPageKeys } from "../../limits.ts";
import { defineThresholds } from "../../../raft/ports/thresholds.ts";

const thresholds = defineThresholds("shardPages", {
  /** Number of entries to request from each shard beyond its expected share. */
  extraEntries: { normal: 8, tiny: 0 },
});

/**
 * Returns how many entries to request from each shard. Any shard may have the first keys of the range, so all shards
 * are queried. But keys are distributed randomly, so each shard is asked only for its mean share of a page plus four
 * standard deviations (of a Poisson distribution). Rarely, a shard holds more of the page's keys than it was asked for.
 * The merged page is then shorter than `limit`, which is allowed.
 */
export function limitPerShard(limit: number, shardCount: number): number {
  // Pass an invalid limit on unchanged, so that the shards reject it.
  if (!Number.isInteger(limit) || limit < 1 || limit > maxPageKeys) return limit;
  const share = limit / shardCount;
  return Math.min(limit, Math.ceil(share + 4 * Math.sqrt(share)) + thresholds.extraEntries);
}

/**
 * Merges the pages and returns the first `limit` entries. A shard's page is incomplete if the shard may have more keys
 * after it. The result stops at the earliest end of an incomplete page, because keys could be missing from there on.
 */
export function mergedPage<Entry extends KeyAndVersion>(
  pages: readonly Page<Entry>[],
  limit: number,
  reverse: boolean,
): Page<Entry> {
  const isBefore = (left: string, right: string): boolean => reverse ? left > right : left < right;
  // Find the earliest cursor. A page has a cursor if its shard may have more keys.
  let end: string | null = null;
  for (const { cursor } of pages) {
    if (cursor !== null && (end === null || isBefore(cursor, end))) end = cursor;
  }
  const known = pages.flatMap(({ entries }) => entries)
    .filter(({ key }) => end === null || key === end || isBefore(key, end))
    .sort((left, right) => isBefore(left.key, right.key) ? -1 : 1)
    // Several shards can list the same folder.
    .filter(({ key }, at, all) => key !== all[at - 1]?.key);
  const entries = known.slice(0, limit);
  const isComplete = end === null && entries.length === known.length;
  return {
    entries,
    cursor: isComplete ? null : entries.at(-1)?.key ?? null,
    index: pages.reduce((sum, { index }) => sum + index, 0),
  };
}
