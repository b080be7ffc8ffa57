/**
 * An intrusive hash table.
 *
 * @module
 */

/** An item of a {@link KeyIndex}. It can be in one index at a time. Only the index changes these properties. */
export interface Keyed<Item> {
  readonly key: string;
  /** Set when the item is added. */
  hash: number;
  /** The next item of its bucket. */
  nextInBucket: Item | null;
}

const minBuckets = 16;
/** An empty index keeps at most this many buckets, so that a burst leaves nothing large behind. */
const maxIdleBuckets = 1024;

/** Keeps anyone from choosing keys that share a bucket. Nothing but speed depends on it. */
const seed = Math.random() * 2 ** 30 | 0;

/**
 * Finds short-lived items by their keys, with one item for each key.
 *
 * A Map would keep replacing its hash table, and so burden the garbage collector; see `LinkedList`. It also takes longer
 * to hash a string that it has not seen before.
 */
export class KeyIndex<Item extends Keyed<Item>> {
  #buckets = emptyBuckets<Item>(minBuckets);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: string): Item | null {
    return this.#find(key, hashOf(key));
  }

  /** Adds an item. Returns the item with the same key that it replaces, or null. */
  add(item: Item): Item | null {
    item.hash = hashOf(item.key);
    const old = this.#find(item.key, item.hash);
    if (old !== null) this.#unlink(old);
    else if (++this.#size > this.#buckets.length / 2) this.#resize(4 * this.#buckets.length);
    this.#link(item);
    return old;
  }

  /** Removes an item of the index. `replaced` takes its place; it must have the same key, and have been added before. */
  remove(item: Item, replaced: Item | null): void {
    this.#unlink(item);
    if (replaced !== null) this.#link(replaced);
    else if (--this.#size === 0 && this.#buckets.length > maxIdleBuckets) this.#buckets = emptyBuckets(minBuckets);
  }

  /** Returns the items, in no particular order. */
  items(): Item[] {
    const items: Item[] = [];
    for (const first of this.#buckets) for (let item = first; item !== null; item = item.nextInBucket) items.push(item);
    return items;
  }

  #find(key: string, hash: number): Item | null {
    let item = this.#buckets[hash & (this.#buckets.length - 1)] as Item | null;
    while (item !== null && (item.hash !== hash || item.key !== key)) item = item.nextInBucket;
    return item;
  }

  #link(item: Item): void {
    const at = item.hash & (this.#buckets.length - 1);
    item.nextInBucket = this.#buckets[at] as Item | null;
    this.#buckets[at] = item;
  }

  #unlink(item: Item): void {
    const at = item.hash & (this.#buckets.length - 1);
    let before = this.#buckets[at] as Item;
    if (before === item) this.#buckets[at] = item.nextInBucket;
    else {
      while (before.nextInBucket !== item) before = before.nextInBucket as Item;
      before.nextInBucket = item.nextInBucket;
    }
    item.nextInBucket = null;
  }

  #resize(count: number): void {
    const items = this.items();
    this.#buckets = emptyBuckets(count);
    for (const item of items) this.#link(item);
  }
}

function emptyBuckets<Item>(count: number): (Item | null)[] {
  return new Array<Item | null>(count).fill(null);
}

/** The result has 30 bits, so that V8 stores it without an allocation. */
function hashOf(key: string): number {
  let hash = seed;
  for (let at = 0; at < key.length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), 0x5bd1e995);
    hash ^= hash >>> 15;
  }
  return hash >>> 2;
}
