/** Merging the pages of several shards into one. */
import { assertEquals } from "@std/assert";
import type { KeyAndVersion, Page } from "../../../../kv/client/options.ts";
import { shardOf } from "../../../../kv/shards/config.ts";
import { filledPage, limitPerShard, mergedPage } from "../../../../kv/shards/client/pages.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("pages of several shards: the merged page ends where a shard may have unread keys", () => {
  const page = (cursor: string | null, ...keys: string[]) => {
    return { entries: keys.map((key) => ({ key, version: 1 })), cursor, index: keys.length };
  };
  const keysOf = ({ entries, cursor }: Page<KeyAndVersion>): unknown => [entries.map(({ key }) => key), cursor];
  assertEquals(keysOf(mergedPage([page(null, "a", "d"), page(null, "b")], 10, false)), [["a", "b", "d"], null]);
  assertEquals(keysOf(mergedPage([page(null, "a", "d"), page(null, "b")], 2, false)), [["a", "b"], "b"]);
  assertEquals(keysOf(mergedPage([page("b", "a", "b"), page(null, "c")], 10, false)), [["a", "b"], "b"]);
  assertEquals(keysOf(mergedPage([page("c", "d", "c"), page(null, "b")], 10, true)), [["d", "c"], "c"]);
  assertEquals(mergedPage([page(null, "a"), page(null, "b", "c")], 10, false).index, 3);
});

slow.test("pages of several shards: each shard is asked for a little more than its share of the limit, and the merged pages are full", () => {
  const shardCount = 256;
  const all = Array.from({ length: 20_000 }, (_, at) => `key ${at}`).toSorted();
  const limit = limitPerShard(1_000, shardCount);
  assertEquals(limit, 20);
  const pageAfter = (cursor: string, shard: (key: string) => number): Page<KeyAndVersion> => {
    const pages = Array.from({ length: shardCount }, (_, at) => {
      const rest = all.filter((key) => shard(key) === at && key > cursor);
      const entries = rest.slice(0, limit).map((key) => ({ key, version: 1 }));
      return { entries, cursor: rest.length > limit ? entries.at(-1)?.key ?? null : null, index: 1 };
    });
    return mergedPage(pages, 1_000, false);
  };
  const keysOf = ({ entries }: Page<KeyAndVersion>): string[] => entries.map(({ key }) => key);
  const spread = pageAfter("", (key) => shardOf(key, shardCount));
  assertEquals([keysOf(spread), spread.cursor], [all.slice(0, 1_000), all[999]]);
  const gathered = pageAfter("key 1", () => 7);
  assertEquals([keysOf(gathered), gathered.cursor], [all.slice(2, 22), all[21]]);
});

Deno.test("pages of several shards: an invalid limit is passed on, for the shards to reject", () => {
  assertEquals([3, 0, -1, 1.5, 20_000].map((limit) => limitPerShard(limit, 256)), [3, 0, -1, 1.5, 20_000]);
});

Deno.test("pages of several shards: a shard that cuts the page short is asked again, unless its bytes were the limit", async () => {
  const keys = Array.from({ length: 1_500 }, (_, at) => `${1_000 + at}`);
  for (
    const [reverse, maxEntries, expected] of [[false, Infinity, 1_000], [true, Infinity, 1_000], [
      false,
      50,
      70,
    ]] as const
  ) {
    const all = reverse ? keys.toReversed() : keys;
    const shards = [all.slice(600), [], all.slice(0, 600)];
    let requests = 0;
    const read = (at: number, cursor: string | null, limit: number): Page<KeyAndVersion> => {
      requests++;
      const rest = shards[at]?.filter((key) => cursor === null || (reverse ? key < cursor : key > cursor)) ?? [];
      const entries = rest.slice(0, Math.min(limit, maxEntries)).map((key) => ({ key, version: 1 }));
      return { entries, cursor: rest.length > entries.length ? entries.at(-1)?.key ?? null : null, index: 1 };
    };
    const first = shards.map((_, at) => read(at, null, 20));
    const page = await filledPage(
      first,
      { limit: 1_000, asked: 20, reverse },
      (...request) => Promise.resolve(read(...request)),
    );
    assertEquals([page.entries.map(({ key }) => key), page.cursor], [all.slice(0, expected), all[expected - 1]]);
    assertEquals(requests, expected === 70 ? 4 : 8);
  }
});

Deno.test("pages of several shards: folders that are in every shard fill a page in two more round trips", async () => {
  const folders = Array.from({ length: 300 }, (_, at) => ({ key: `${1000 + at}/`, version: 0 }));
  const pageAfter = (cursor: string, limit: number) => {
    const entries = folders.filter(({ key }) => key > cursor).slice(0, limit);
    return { entries, cursor: entries.at(-1)!.key, index: 1 };
  };
  const asked = limitPerShard(100, 64);
  let [inFlight, roundTrips] = [0, 0];
  const first = Array.from({ length: 64 }, () => pageAfter("", asked));
  const page = await filledPage(first, { limit: 100, asked, reverse: false }, async (_shard, cursor, limit) => {
    if (inFlight++ === 0) roundTrips++;
    await Promise.resolve();
    inFlight--;
    return pageAfter(cursor, limit);
  });
  assertEquals([page.entries, roundTrips], [folders.slice(0, 100), 2]);
});
