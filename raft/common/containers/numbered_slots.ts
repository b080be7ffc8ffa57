/**
 * A ring buffer that maps ascending numbers to items. It suits items that are removed roughly in insertion order.
 *
 * Unlike a Map, the ring buffer creates no garbage. When a Map serves as a queue, V8 keeps replacing its hash table.
 * Each discarded table keeps its old items and the next table alive, which makes garbage collection slow.
 *
 * @module
 */

/** Initial number of slots; a power of two. */
const minSlots = 16;

/**
 * Maps numbers to items. `Item` must not include undefined. Memory use is proportional to the distance between the
 * lowest and highest number.
 */
export class NumberedSlots<Item> {
  /** Item number n is stored at index `n % #slots.length`. The length is a power of two. Empty slots are undefined. */
  #slots: (Item | undefined)[] = new Array(minSlots).fill(undefined);
  /** All items have numbers in [#first, #end). Unless the buffer is empty, there is an item with number #first. */
  #first = 0;
  #end = 0;
  #size = 0;

  /** Number of items. */
  get size(): number {
    return this.#size;
  }

  /** The lowest number with an item; null when there is none. */
  get first(): number | null {
    return this.#size === 0 ? null : this.#first;
  }

  /** Adds an item. Its number must be higher than all previous numbers. */
  add(number: number, item: Item): void {
    if (this.#size === 0) this.#first = number;
    while (number - this.#first >= this.#slots.length) this.#grow();
    this.#slots[number % this.#slots.length] = item;
    this.#end = number + 1;
    this.#size++;
  }

  /** Returns the item with the given number, if there is one. */
  get(number: number): Item | undefined {
    if (this.#size === 0 || number < this.#first || number >= this.#end) return undefined;
    return this.#slots[number % this.#slots.length];
  }

  /** Iterates over all items by ascending number. The caller may remove the current item. */
  *[Symbol.iterator](): IterableIterator<readonly [number: number, item: Item]> {
    if (this.#size === 0) return;
    for (let number = this.#first; number < this.#end; number++) {
      const item = this.get(number);
      if (item !== undefined) yield [number, item];
    }
  }

  /** Removes and returns the item with the given number, if there is one. */
  take(number: number): Item | undefined {
    const item = this.get(number);
    if (item === undefined) return undefined;
    const slots = this.#slots;
    slots[number % slots.length] = undefined;
    this.#size--;
    if (this.#size > 0) { while (slots[this.#first % slots.length] === undefined) this.#first++; }
    return item;
  }

  #grow(): void {
    const { length } = this.#slots;
    const larger = new Array<Item | undefined>(2 * length).fill(undefined);
    for (let number = this.#first; number < this.#end; number++) {
      larger[number % larger.length] = this.#slots[number % length];
    }
    this.#slots = larger;
  }
}
