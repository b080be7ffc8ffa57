/**
 * Reads one page of a range from many shards. They are read in *parts*: usually one for each group, and one for each
 * shard that its group has left out (`spanning_reads.ts`).
 *
 * Any part may have the first keys, so each is asked for more than its share, and the surplus is dropped. A request can
 * limit only the number of entries, not their size. So if there are many parts, a sample from one comes first. If its
 * values are small, the parts list keys with values. Otherwise they list only keys, and the values that fit are read
 * afterwards.
 *
 * Invariants:
 *
 * 1. A page has at most `limit` entries and `maxPageBytes`, counted as an unsharded store counts them. It has a cursor
 *    only if it has an entry.
 * 2. No key is skipped: a page ends at or before the earliest cursor of any part.
 * 3. A page shows one state of each shard. A listing comes from one request, and a value that is read later must have
 *    the listed version. Otherwise the part is listed again, with values.
 * 4. Values are fetched within a budget that does not depend on the number of shards: at most two pages' worth with the
 *    listings, and one page's worth in each later round. Only requests in flight can exceed a budget, and only if
 *    their values are larger than those seen before. They are at most `maxRequests`, each of at most `maxPageBytes`.
 * 5. Besides replies in flight, about three pages' worth is held. A folder is held once for each part that lists it.
 * 6. Each shard is in exactly one part at all times, and no entry is kept between pages. So shards may move at any time.
 *
 * @module
 */
import { addIndex } from "../combined_index.ts";
import type { Page } from "../../client/options.ts";
import { maxPageBytes, maxPageKeys } from "../../limits.ts";
import { bytesOf, PageDraft, type PageEntry, type ShardListing, type Slot } from "./page_draft.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("shardPages", {
  /** Number of entries to request from each part beyond its expected share. */
  extraEntries: { normal: 8, tiny: 0 },
  /** Up to this many parts are listed without a sample, which would double the round trips. */
  fewParts: { normal: 3, tiny: 1 },
  /** Maximum number of requests in flight. The sample and the default 256 shards then take eight round trips. */
  maxRequests: { normal: 37, tiny: 1 },
  /** Maximum bytes to fetch with the listings, and between two trims. Records of a kilobyte stay below it. */
  surplusBytes: { normal: 2 * maxPageBytes, tiny: 16 },
});

/** See {@link limitOfPart}. */
const marginDeviations = 4;

/** A listing that was too short is repeated with this multiple of its limit. */
const growthFactor = 5;

/** Maximum number of entries in the sample. It covers a shard's listing for a default page of the default shards. */
const sampleEntries = 20;

/** A round reads at most this many values for each value whose size is known, or this many if none is. */
const valuesPerSample = 8;

/** The cost of reading values separately, as bytes that could be fetched instead: for a round, and for each value. */
const roundCostBytes = 512 * 1024;
const valueCostBytes = 8 * 1024;

/** The argument of {@link readShardedPage}. */
export interface PageRequest<Entry> {
  readonly parts: readonly (readonly number[])[];
  readonly limit: number;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  /** Whether even a few parts need a sample. */
  readonly expectsLargeValues?: boolean;
  /** Reads shards together, except the `omitted` ones, or a single shard. Without a cursor, it reads from the page's start. */
  read(
    shards: readonly number[],
    selection: { readonly limit: number; readonly keysOnly: boolean; readonly cursor?: string },
  ): Promise<Page<Entry> & { readonly omitted: readonly number[] }>;
}

/** Reads a page from all shards. */
export function readShardedPage<Entry extends PageEntry>(request: PageRequest<Entry>): Promise<Page<Entry>> {
  const { parts, limit, keysOnly } = request;
  const shards = parts.flat();
  // A shard's client rejects an invalid limit.
  const isValid = Number.isInteger(limit) && limit >= 1 && limit <= maxPageKeys;
  if (shards.length === 1 || !isValid) return request.read(shards.slice(0, 1), { limit, keysOnly });
  return new PageReader(request, shards.length).read();
}

/**
 * Keys are distributed randomly, so each part is asked for its mean share of a page plus four standard deviations (of
 * a Poisson distribution). A part that holds more of the page's keys, as with hash tags, is asked again.
 */
function limitOfPart(limit: number, fraction: number): number {
  const share = limit * fraction;
  return Math.min(limit, Math.ceil(share + marginDeviations * Math.sqrt(share)) + thresholds.extraEntries);
}

class PageReader<Entry extends PageEntry> {
  readonly #request: PageRequest<Entry>;
  readonly #draft: PageDraft;
  readonly #shardCount: number;
  #fetchedBytes = 0;
  /** `#fetchedBytes` at the last trim. */
  #trimmedAtBytes = 0;
  /** Listings include values until `#fetchedBytes` reaches this. */
  #listingBudgetBytes = 0;
  /** The number and total size of the entries in the sample, or in the last round of values. */
  #sample = { count: 0, bytes: 0 };

  constructor(request: PageRequest<Entry>, shardCount: number) {
    this.#request = request;
    this.#shardCount = shardCount;
    this.#draft = new PageDraft(request.parts, request.limit, request.reverse);
  }

  async read(): Promise<Page<Entry>> {
    for (;;) {
      while (this.#unlisted.length > 0) await this.#listAll(this.#unlisted);
      const shortest = this.#draft.shortest();
      const { slots, bytes, overflow } = this.#draft.merge(shortest?.cursor ?? null);
      const missing = slots.filter(({ lacksValue }) => lacksValue).length;
      const isFull = overflow !== null || slots.length === this.#request.limit;
      const wouldBeFull = isFull || bytes + missing * this.#meanBytes > maxPageBytes;
      if (shortest !== null && !shortest.isCapped && !wouldBeFull) await this.#listMore(shortest, slots);
      else if (missing > 0) await this.#readValues(this.#nextValues(slots));
      else return this.#pageOf(slots, shortest === null && overflow === null);
    }
  }

  get #unlisted(): ShardListing[] {
    return this.#draft.listings.filter(({ asked }) => asked === 0);
  }

  get #meanBytes(): number {
    return this.#sample.bytes / Math.max(1, this.#sample.count);
  }

  #pageOf(slots: readonly Slot[], isLast: boolean): Page<Entry> {
    const entries = slots.map(({ entry }) => entry as Entry);
    const index = this.#draft.listings.reduce((sum, { index }) => addIndex(sum, index), 0);
    return { entries, cursor: isLast ? null : entries.at(-1)?.key ?? null, index };
  }

  async #listAll(listings: readonly ShardListing[]): Promise<void> {
    const { limit, keysOnly, expectsLargeValues } = this.#request;
    const limitOf = ({ shards }: ShardListing): number => limitOfPart(limit, shards.length / this.#shardCount);
    this.#listingBudgetBytes = Math.min(thresholds.surplusBytes, roundCostBytes + limit * valueCostBytes);
    const [first] = listings;
    if (first !== undefined && !keysOnly && listings.length > (expectsLargeValues ? 1 : thresholds.fewParts)) {
      const asked = limitOf(first);
      await this.#list(first, Math.min(asked, sampleEntries));
      this.#addToSample(first.slots.map(({ entry }) => entry));
      const entriesPerPart = first.cursor === null ? first.slots.length : asked;
      const expectedBytes = listings.length * entriesPerPart * this.#meanBytes;
      if (this.#sample.count === 0 || expectedBytes > this.#listingBudgetBytes) this.#listingBudgetBytes = 0;
    }
    const short = listings.filter((listing) => listing.shards.length > 0 && listing.asked < limitOf(listing));
    await forEachConcurrently(short, (listing) => this.#list(listing, limitOf(listing)));
  }

  async #listMore(shortest: ShardListing, slots: readonly Slot[]): Promise<void> {
    // A folder can be in every shard. Then all listings are too short, and each would take a round trip of its own.
    const hasFolders = slots.some(({ entry }) => entry.version === 0);
    const isShort = ({ cursor, isCapped }: ShardListing): boolean => cursor !== null && !isCapped;
    const listings = hasFolders ? this.#draft.listings.filter(isShort) : [shortest];
    await forEachConcurrently(listings, (listing) => this.#list(listing, growthFactor * listing.asked));
  }

  async #list(listing: ShardListing, count: number): Promise<void> {
    const { keysOnly } = this.#request;
    const limit = Math.min(count, this.#request.limit);
    const isWhole = keysOnly || listing.isContended || this.#fetchedBytes < this.#listingBudgetBytes;
    const page = await this.#request.read(listing.shards, { limit, keysOnly: keysOnly || !isWhole });
    if (page.omitted.length > 0) this.#draft.split(listing, page.omitted);
    listing.replace(page, limit, !isWhole);
    this.#received(page.entries);
  }

  /** Chooses the missing values that are expected to fill the page; at least one. */
  #nextValues(slots: readonly Slot[]): Slot[] {
    const maxCount = valuesPerSample * Math.max(1, this.#sample.count);
    const chosen: Slot[] = [];
    let expectedBytes = 0;
    for (const slot of slots) {
      if (expectedBytes > maxPageBytes || chosen.length === maxCount) break;
      expectedBytes += slot.lacksValue ? this.#meanBytes : bytesOf(slot.entry);
      if (slot.lacksValue) chosen.push(slot);
    }
    return chosen;
  }

  async #readValues(slots: readonly Slot[]): Promise<void> {
    const budgetBytes = this.#fetchedBytes + maxPageBytes;
    this.#sample = { count: 0, bytes: 0 };
    await forEachConcurrently([...Map.groupBy(slots, ({ listing }) => listing)], async ([listing, wanted]) => {
      if (this.#fetchedBytes <= budgetBytes) await this.#readValuesOf(listing, new Set(wanted));
    });
  }

  async #readValuesOf(listing: ShardListing, wanted: ReadonlySet<Slot>): Promise<void> {
    const start = listing.slots.findIndex((slot) => wanted.has(slot));
    if (start === -1) return; // They were trimmed.
    const end = listing.slots.findLastIndex((slot) => wanted.has(slot)) + 1;
    const previous = listing.slots[start - 1];
    const part = { limit: end - start, keysOnly: false, ...(previous && { cursor: previous.entry.key }) };
    const { entries } = await this.#request.read(listing.shards, part);
    listing.isContended = !listing.addValues(start, entries);
    this.#addToSample(entries);
    this.#received(entries);
    // One more entry, so that the listing's cursor does not end the page.
    if (listing.isContended) await this.#list(listing, end + 1);
  }

  #addToSample(entries: readonly PageEntry[]): void {
    for (const entry of entries) {
      if (entry.version === 0) continue;
      this.#sample.count++;
      this.#sample.bytes += bytesOf(entry);
    }
  }

  #received(entries: readonly PageEntry[]): void {
    // Lengths are close enough for a budget, and need no pass over values that will be dropped.
    for (const { key, value = "" } of entries) this.#fetchedBytes += key.length + value.length;
    if (this.#fetchedBytes - this.#trimmedAtBytes <= thresholds.surplusBytes) return;
    this.#trimmedAtBytes = this.#fetchedBytes;
    this.#draft.trim();
  }
}

/** Starts `call` for the items in order. Starts no more once one has failed. */
export async function forEachConcurrently<Item>(
  items: readonly Item[],
  call: (item: Item) => Promise<void>,
): Promise<void> {
  // A loop that throws closes the generator for all the others.
  const remaining = (function* (): Generator<Item> {
    yield* items;
  })();
  const work = async (): Promise<void> => {
    for (const item of remaining) await call(item);
  };
  await Promise.all(Array.from({ length: Math.min(items.length, thresholds.maxRequests) }, work));
}
