/**
 * An intrusive doubly linked list.
 *
 * @module
 */

/** An item of a {@link LinkedList}. It can be in one list at a time. Only the list changes these properties. */
export interface Linked<Item> {
  /** The previous item. */
  previous: Item | null;
  /** The next item. */
  next: Item | null;
}

/**
 * An insertion-ordered list that can remove any item in constant time.
 *
 * Compared with a Set, the list causes less garbage collection. When a Set serves as a queue, V8 keeps replacing its
 * hash table. Each discarded table still references its items, and also the next table. So the discarded tables form a
 * chain. Once one of them is promoted to V8's old generation, the rest of the chain and all its items stay alive until
 * the next full collection. With a Set and a thousand calls in flight, garbage collection took half of a client's time.
 */
export class LinkedList<Item extends Linked<Item>> {
  #oldest: Item | null = null;
  #newest: Item | null = null;

  /** The first item; null when the list is empty. */
  get oldest(): Item | null {
    return this.#oldest;
  }

  /** The item that was added last; null if the list is empty. */
  get newest(): Item | null {
    return this.#newest;
  }

  /** Appends an item, which must not be in a list. */
  add(item: Item): void {
    item.previous = this.#newest;
    if (this.#newest === null) this.#oldest = item;
    else this.#newest.next = item;
    this.#newest = item;
  }

  /** Removes an item; does nothing if it is not in a list. */
  remove(item: Item): void {
    const { previous, next } = item;
    if (previous !== null) previous.next = next;
    else if (this.#oldest === item) this.#oldest = next;
    if (next !== null) next.previous = previous;
    else if (this.#newest === item) this.#newest = previous;
    item.previous = null;
    item.next = null;
  }

  /** Yields the items in order. The current item may be removed during the iteration. */
  *[Symbol.iterator](): IterableIterator<Item> {
    for (let item = this.#oldest; item !== null;) {
      const { next } = item;
      yield item;
      item = next;
    }
  }
}
