/** The invariants of a page that spans shards, against shards in memory. */
import { assert, assertEquals, assertLessOrEqual } from "@std/assert";
import { stub } from "@std/testing/mock";
import type { Page } from "../../../../kv/client/options.ts";
import { maxPageBytes } from "../../../../kv/limits.ts";
import { PageDraft } from "../../../../kv/shards/client/page_draft.ts";
import { type PageRequest, readShardedPage } from "../../../../kv/shards/client/pages.ts";
import { shardOf } from "../../../../kv/shards/config.ts";
import { slow } from "../../../support/slow.ts";

interface Entry {
  readonly key: string;
  readonly version: number;
  readonly value: Uint8Array;
}

const zeros = new Uint8Array(1024 * 1024);
const sizeOf = ({ key, value }: Entry): number => key.length + value.length + 16;
const totalOf = (entries: readonly Entry[]): number => entries.reduce((sum, entry) => sum + sizeOf(entry), 0);
const summaryOf = (entries: readonly Entry[]): string =>
  entries.map(({ key, value }) => `${key}:${value.length}`).join();

function entriesOf(count: number, bytes: (at: number) => number): Entry[] {
  return Array.from(
    { length: count },
    (_, at) => ({ key: `${100_000 + at}`, version: 1, value: zeros.subarray(0, bytes(at)) }),
  );
}

/** The page of an unsharded store. */
function plainPage(all: readonly Entry[], limit: number, cursor: string | null, reverse: boolean): Page<Entry> {
  const entries: Entry[] = [];
  let bytes = 0;
  for (const entry of reverse ? all.toReversed() : all) {
    if (cursor !== null && (reverse ? entry.key >= cursor : entry.key <= cursor)) continue;
    bytes += sizeOf(entry);
    if (entries.length === limit || bytes > maxPageBytes) return { entries, cursor: entries.at(-1)!.key, index: 1 };
    entries.push(entry);
  }
  return { entries, cursor: null, index: 1 };
}

class Shards {
  readonly contents: Entry[][];
  fetchedBytes = 0;
  requests = 0;
  roundTrips = 0;
  beforeRead = (_shard: number): void => {};
  /** By default, each shard is read alone. */
  groupOf = (shard: number): number => shard;
  isOmitted = (_shard: number): boolean => false;

  constructor(all: readonly Entry[], count: number, tagOf = (key: string) => key) {
    this.contents = Array.from({ length: count }, () => []);
    for (const entry of all) this.contents[shardOf(tagOf(entry.key), count)]!.push(entry);
  }

  page(limit: number, start: string | null = null, reverse = false): Promise<Page<Entry>> {
    const none = new Uint8Array();
    const read: PageRequest<Entry>["read"] = async (shards, { limit, keysOnly, cursor = start }) => {
      const omitted = shards.length > 1 ? shards.filter(this.isOmitted) : [];
      const covered = shards.filter((shard) => !omitted.includes(shard));
      covered.forEach(this.beforeRead);
      const all = covered.flatMap((shard) => this.contents[shard]!).sort((a, b) => a.key < b.key ? -1 : 1);
      const page = plainPage(keysOnly ? all.map((entry) => ({ ...entry, value: none })) : all, limit, cursor, reverse);
      this.requests++;
      this.fetchedBytes += totalOf(page.entries);
      const trip = this.roundTrips + 1;
      await Promise.resolve();
      this.roundTrips = Math.max(this.roundTrips, trip);
      return { ...page, index: covered.length, omitted };
    };
    const parts = [...Map.groupBy(this.contents.keys(), this.groupOf).values()];
    return readShardedPage({ parts, limit, reverse, keysOnly: false, expectsLargeValues: start !== null, read });
  }
}

const sizes: Record<string, (at: number) => number> = {
  "small": () => 100,
  "50 kB": () => 50_000,
  "small, then large": (at) => at < 500 ? 10 : 300_000,
  "rarely huge": (at) => at % 37 === 0 ? zeros.length : 10,
};

for (const [name, bytes] of Object.entries(sizes)) {
  slow.test(`sharded pages: they equal those of an unsharded store, with values that are ${name}`, async () => {
    const all = entriesOf(600, bytes);
    for (const [count, groups] of [[2, 2], [16, 16], [256, 256], [1024, 1024], [32, 2], [32, 5]] as const) {
      for (const tagLength of [6, 4]) {
        for (const [limit, reverse] of [[1_000, false], [70, true]] as const) {
          const shards = new Shards(all, count, (key) => key.slice(0, tagLength));
          shards.groupOf = (shard) => shard % groups;
          // A group leaves out other shards each time.
          shards.isOmitted = (shard) => (shard + shards.requests) % 11 === 0;
          let cursor: string | null = null;
          do {
            const expected = plainPage(all, limit, cursor, reverse);
            const page: Page<Entry> = await shards.page(limit, cursor, reverse);
            assertEquals(summaryOf(page.entries), summaryOf(expected.entries.slice(0, page.entries.length)));
            // A shard's own page may end up to one value short of the limit.
            if (totalOf(page.entries) < maxPageBytes - zeros.length - 32) assertEquals(page.cursor, expected.cursor);
            assertEquals(
              page.cursor,
              page.entries.at(-1) === all.at(reverse ? 0 : -1) ? null : page.entries.at(-1)?.key,
            );
            assertEquals(page.index, count);
            cursor = page.cursor;
          } while (cursor !== null);
          if (name === "50 kB") assertLessOrEqual(shards.fetchedBytes, (groups === count ? 2 : 3) * totalOf(all));
        }
      }
    }
  });
}

Deno.test("sharded pages: records of up to a kilobyte take one request for each shard", async () => {
  const shards = new Shards(entriesOf(8_000, () => 1_000), 256);
  const { entries } = await shards.page(1_000);
  assertEquals([entries.length, shards.requests, shards.roundTrips], [1_000, 256, 8]);
});

Deno.test("sharded pages: a few groups take one round trip, and send little more than the page", async () => {
  const shards = new Shards(entriesOf(8_000, () => 1_000), 256);
  shards.groupOf = (shard) => shard % 3;
  const { entries } = await shards.page(1_000);
  assertEquals([entries.length, shards.requests, shards.roundTrips], [1_000, 3, 1]);
  assertLessOrEqual(shards.fetchedBytes, 1.3 * totalOf(entries));
});

Deno.test("sharded pages: after a sample of large values, many groups do not each send a page of them", async () => {
  const shards = new Shards(entriesOf(1_000, () => 50_000), 20);
  shards.groupOf = (shard) => shard % 5;
  const { entries } = await shards.page(1_000);
  assertLessOrEqual(shards.fetchedBytes, 2 * totalOf(entries));
});

Deno.test("sharded pages: a misleading sample costs only the requests in flight", async () => {
  const all = entriesOf(10_000, (at) => shardOf(`${100_000 + at}`, 1024) === 0 ? 1 : 50_000);
  const shards = new Shards(all, 1024);
  assertEquals((await shards.page(1_000)).cursor, plainPage(all, 1_000, null, false).cursor);
  assertLessOrEqual(shards.fetchedBytes, totalOf(all) / 10);
});

Deno.test("sharded pages: the surplus is trimmed, but at most once for two pages' worth of replies", async () => {
  const { trim } = PageDraft.prototype;
  let trims = 0;
  using _trim = stub(PageDraft.prototype, "trim", function (this: PageDraft) {
    trims++;
    trim.call(this);
  });
  const shards = new Shards(entriesOf(2_000, (at) => shardOf(`${100_000 + at}`, 256) === 0 ? 1 : 50_000), 256);
  await shards.page(1_000);
  assert(trims > 0);
  // A trim sorts all listings, which is too slow to do for each reply.
  assertLessOrEqual(trims, shards.fetchedBytes / (2 * maxPageBytes));
});

Deno.test("sharded pages: a page is full and shows one state of each shard, although each changes before every read", async () => {
  const shards = new Shards(entriesOf(400, () => 50_000), 8);
  shards.beforeRead = (shard) => {
    shards.contents[shard] = shards.contents[shard]!.slice(1).map((entry) => ({
      ...entry,
      version: entry.version + 1,
    }));
  };
  const { entries, cursor } = await shards.page(60);
  assertEquals(entries.length, 60);
  assert(entries.every(({ value }) => value.length === 50_000));
  const latest = shards.contents.flat().filter(({ key }) => key <= cursor!);
  const versionsOf = (some: readonly Entry[]) => some.map(({ key, version }) => `${key}@${version}`);
  assertEquals(versionsOf(entries), versionsOf(latest).sort());
});

Deno.test("sharded pages: folders that are in every shard take no round trip for each shard", async () => {
  const folders = entriesOf(300, () => 0).map((entry) => ({ ...entry, version: 0 }));
  const shards = new Shards([], 32);
  shards.contents.fill(folders);
  assertEquals([(await shards.page(100)).entries, shards.roundTrips], [folders.slice(0, 100), 4]);
});
