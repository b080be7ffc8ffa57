/**
 * Range reads across shards: how many entries to request from each shard, and how to merge their pages into one.
 *
 * @module
 */
import type { KeyAndVersion, Page } from "../../client/options.ts";
import { maxPageBytes, maxPageKeys } from "../../limits.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("shardPages", {
  /** Number of entries to request from each shard beyond its expected share. */
  extraEntries: { normal: 8, tiny: 0 },
});

/** See {@link limitPerShard}. */
const marginDeviations = 4;

/** A further request to a shard asks for this multiple of the entries that it has returned so far. */
const growthFactor = 4;

/**
 * Returns how many entries to request from each shard. Any shard may have the first keys of the range, so all shards
 * are queried. But keys are distributed randomly, so each shard is asked only for its mean share of a page plus four
 * standard deviations (of a Poisson distribution). A shard that holds more of the page's keys, as with hash tags, is
 * asked again; see {@link filledPage}.
 */
export function limitPerShard(limit: number, shardCount: number): number {
  // Pass an invalid limit on unchanged, so that the shards reject it.
  if (!Number.isInteger(limit) || limit < 1 || limit > maxPageKeys) return limit;
  const share = limit / shardCount;
  return Math.min(limit, Math.ceil(share + marginDeviations * Math.sqrt(share)) + thresholds.extraEntries);
}

/**
 * Merges the first pages of all shards. While a shard's page cuts the result short, reads on in that shard. `readOn`
 * returns the page of the shard at that position in `first`, after `cursor`. `asked` is the limit of the first pages.
 *
 * A page with fewer entries than requested has reached its limit in bytes, and ends the result. The limit grows
 * geometrically, so a shard is asked only a few times, and for a few times the entries that the result takes from it.
 */
export async function filledPage<Entry extends KeyAndVersion>(
  first: readonly Page<Entry>[],
  { limit, asked, reverse }: { readonly limit: number; readonly asked: number; readonly reverse: boolean },
  readOn: (at: number, cursor: string, limit: number) => Promise<Page<Entry>>,
): Promise<Page<Entry>> {
  const pages = [...first];
  const expected = first.map(() => asked);
  for (;;) {
    const merged = mergedPage(pages, limit, reverse);
    const at = pages.findIndex(({ cursor }) => cursor === merged.cursor);
    const { entries = [] } = pages[at] ?? {};
    const missing = limit - merged.entries.length;
    if (merged.cursor === null || missing === 0 || entries.length !== expected[at]) return merged;
    if (bytesOf(merged.entries) >= maxPageBytes) return merged;
    // A folder (version 0) can be in every shard. Then all pages are too short, and reading on one by one would take a
    // round trip for each shard.
    const hasFolders = merged.entries.some(({ version }) => version === 0);
    await Promise.all(pages.map(async ({ entries, cursor, index }, shard) => {
      if (cursor === null || entries.length !== expected[shard]) return;
      if (shard !== at && !hasFolders) return;
      const count = Math.min(missing, growthFactor * entries.length, limit - entries.length);
      if (count === 0) return;
      const more = await readOn(shard, cursor, count);
      // Keep the earlier index: if the next page has the same sum, nothing has changed since either read.
      pages[shard] = { entries: [...entries, ...more.entries], cursor: more.cursor, index };
      expected[shard] = entries.length + count;
    }));
  }
}

function bytesOf(entries: readonly (KeyAndVersion & { readonly value?: string | Uint8Array })[]): number {
  return entries.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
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
    if (cursor === null) continue;
    if (end === null || isBefore(cursor, end)) end = cursor;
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
