/**
 * What is known so far of a page that spans shards: a listing of each set of shards, and their merge. `pages.ts` fills it in.
 *
 * @module
 */
import type { KeyAndVersion, Page } from "../../client/options.ts";
import { maxPageBytes } from "../../limits.ts";
import { entryOverheadBytes } from "../../state/page_space.ts";
import type { Value } from "../../values.ts";
import { byteLengthOf, utf8Bytes } from "../../../raft/common/encoding/fields.ts";

/** A key, with or without its value, or a folder (version 0). */
export type PageEntry = KeyAndVersion & { readonly value?: Value };

/** An entry of a {@link ShardListing}. */
export interface Slot {
  readonly listing: ShardListing;
  entry: PageEntry;
  /** Whether the value is wanted, but has not been read. */
  lacksValue: boolean;
}

/** The first keys of the range in shards that are read together, from one state of them. */
export class ShardListing {
  shards: readonly number[];
  slots: Slot[] = [];
  /** The key after which the shards may have unlisted keys; null if they have none. */
  cursor: string | null = null;
  index = 0;
  /** The limit of the request; 0 before the first. */
  asked = 0;
  /** Whether the reply reached its limit in bytes, so that a higher limit would list no more. */
  isCapped = false;
  /** Whether a listed key has changed before its value was read. */
  isContended = false;

  constructor(shards: readonly number[]) {
    this.shards = shards;
  }

  /** Replaces the listing with a reply. */
  replace({ entries, cursor, index }: Page<PageEntry>, asked: number, lacksValues: boolean): void {
    this.slots = entries.map((entry) => ({ listing: this, entry, lacksValue: lacksValues && entry.version !== 0 }));
    this.cursor = cursor;
    this.index = index;
    this.asked = asked;
    this.isCapped = cursor !== null && entries.length < asked;
  }

  /** Adds the values of the slots from `start` on. Returns false, and adds none, if they are of another state. */
  addValues(start: number, entries: readonly PageEntry[]): boolean {
    const slots = this.slots.slice(start, start + entries.length);
    const isSame = slots.every(({ entry }, at) =>
      entry.key === entries[at]?.key && entry.version === entries[at].version
    );
    if (!isSame || entries.length === 0) return false;
    for (const [at, slot] of slots.entries()) {
      slot.entry = entries[at] ?? slot.entry;
      slot.lacksValue = false;
    }
    return true;
  }
}

/** The first entries of all listings, as many as fit into a page. A missing value counts as empty. */
interface Merge {
  readonly slots: readonly Slot[];
  /** The size of `slots`. */
  readonly bytes: number;
  /** The first key that does not fit; null if all do. */
  readonly overflow: string | null;
}

/** The listings of all shards. */
export class PageDraft {
  readonly listings: ShardListing[];
  readonly #limit: number;
  readonly #reverse: boolean;

  constructor(parts: readonly (readonly number[])[], limit: number, reverse: boolean) {
    this.listings = parts.map((shards) => new ShardListing(shards));
    this.#limit = limit;
    this.#reverse = reverse;
  }

  /** Gives each of a listing's shards that a reply has left out a listing of its own. */
  split(listing: ShardListing, omitted: readonly number[]): void {
    const leaving = new Set(omitted);
    listing.shards = listing.shards.filter((shard) => !leaving.has(shard));
    for (const shard of omitted) this.listings.push(new ShardListing([shard]));
  }

  /** Returns the listing with the earliest cursor, after which keys could be missing; null if all are complete. */
  shortest(): ShardListing | null {
    let shortest: ShardListing | null = null;
    for (const listing of this.listings) {
      if (listing.cursor !== null && this.#isWithin(listing.cursor, shortest?.cursor ?? null)) shortest = listing;
    }
    return shortest;
  }

  /** Merges the listings up to and including the key `end`, or all of them. */
  merge(end: string | null): Merge {
    const known: Slot[] = [];
    for (const listing of this.listings) {
      for (const slot of listing.slots) {
        if (!this.#isWithin(slot.entry.key, end)) break;
        known.push(slot);
      }
    }
    known.sort((left, right) => this.#isWithin(left.entry.key, right.entry.key) ? -1 : 1);
    const slots: Slot[] = [];
    let bytes = 0;
    for (const slot of known) {
      const { key } = slot.entry;
      // Several shards can list the same folder.
      if (key === slots.at(-1)?.entry.key) continue;
      const bytesWithSlot = bytes + bytesOf(slot.entry);
      if (slots.length === this.#limit || bytesWithSlot > maxPageBytes) return { slots, bytes, overflow: key };
      slots.push(slot);
      bytes = bytesWithSlot;
    }
    return { slots, bytes, overflow: null };
  }

  /** Drops the entries that cannot be in the page, except the first, which proves that the page is full. */
  trim(): void {
    const { overflow } = this.merge(null);
    for (const listing of this.listings) {
      const kept = listing.slots.filter(({ entry }) => this.#isWithin(entry.key, overflow));
      if (kept.length === listing.slots.length) continue;
      listing.slots = kept;
      listing.cursor = overflow;
      listing.isCapped = false;
    }
  }

  #isWithin(key: string, end: string | null): boolean {
    if (end === null) return true;
    return this.#reverse ? key >= end : key <= end;
  }
}

/** Returns an entry's size in a page, as a server counts it. */
export function bytesOf({ key, value = "" }: PageEntry): number {
  return utf8Bytes(key) + byteLengthOf(value) + entryOverheadBytes;
}
