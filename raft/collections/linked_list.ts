/**
 * An intrusive doubly linked list.
 *
 * @module
 */

/** An item of a {@link LinkedList}. It can be in one list at a time. Only the list changes these properties. */
export interface Linked<Item> {
  /** The previous item. */
  earlier: Item | null;
  /** The next item. */
  later: Item | null;
}

/**
 * A list in order of insertion that can remove any item in constant time.
 *
 * It is used instead of a Set to reduce garbage collection. A Set that is used as a queue repeatedly allocates a new
 * hash table, and each old table references the next one and its former items. Once an old table is promoted to the old
 * generation, it keeps all later tables alive until a full collection, and with them every item that was ever in the
 * Set. With a thousand calls in flight, this took half of a client's time.
 */
export class LinkedList<Item extends Linked<Item>> {
  #oldest: Item | null = null;
  #newest: Item | null = null;

  /** The first item; null when the list is empty. */
  get oldest(): Item | null {
    return this.#oldest;
  }

  /** Appends an item, which must not be in a list. */
  add(item: Item): void {
    item.earlier = this.#newest;
    if (this.#newest === null) this.#oldest = item;
    else this.#newest.later = item;
    this.#newest = item;
  }

  /** Removes an item; does nothing if it is not in a list. */
  remove(item: Item): void {
    const { earlier, later } = item;
    if (earlier !== null) earlier.later = later;
    else if (this.#oldest === item) this.#oldest = later;
    if (later !== null) later.earlier = earlier;
    else if (this.#newest === item) this.#newest = earlier;
    item.earlier = null;
    item.later = null;
  }

  /** Yields the items in order. The current item may be removed during the iteration. */
  *[Symbol.iterator](): IterableIterator<Item> {
    for (let item = this.#oldest; item !== null;) {
      const { later } = item;
      yield item;
      item = later;
    }
  }
}
