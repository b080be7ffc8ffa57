/**
 * The leaves of an `OrderedMap`: what the tree requires of them, and the default kind, which is two arrays.
 *
 * @module
 */

/** Identifies the map that may change a node in place. */
export type Owner = Record<never, never>;

/** Ascending keys to be set. */
export interface Run<Item> {
  readonly keys: readonly string[];
  readonly items: readonly Item[];
  /** Receives the items that are replaced. */
  readonly previous: (Item | undefined)[];
}

/** A node that holds entries, in ascending order of their keys. Positions count from 0. */
export interface Leaf<Item> {
  readonly isLeaf: true;
  readonly owner: Owner;
  /** Number of entries. */
  readonly size: number;
  /** The size beyond which a write splits the leaf; at least 4. It may depend on the entries. */
  readonly maxSize: number;
  /** Returns the position of a key. If the key is missing, returns `~position` of the place where it belongs. */
  search(key: string): number;
  keyAt(position: number): string;
  /** `key` is the key at `position`, from which a leaf may derive a part of the item. */
  itemAt(position: number, key: string): Item;
  /** Replaces the item of `key`, which is at `position`. */
  replace(position: number, key: string, item: Item): void;
  insert(position: number, key: string, item: Item): void;
  /** Sets a part of a run. Returns the leaves that take this one's place, of which it may be one. */
  setRun(run: Run<Item>, from: number, until: number): readonly Leaf<Item>[];
  remove(position: number): void;
  /** Removes the entries at ascending positions. */
  removeAll(positions: readonly number[]): void;

  // The results of these three methods replace their sources in the map. Views may still read the sources.
  copy(owner: Owner): Leaf<Item>;
  concat(right: this, owner: Owner): Leaf<Item>;
  /** Returns two halves. */
  split(owner: Owner): readonly [left: Leaf<Item>, right: Leaf<Item>];

  /** Called when a single pass is created that will read this leaf. */
  pin(): void;
  /** Called when that pass will not read the leaf again. */
  unpin(): void;
  /** Does the work that the leaf deferred while it was pinned. It changes no entry. */
  settle(): void;
}

/** Returns an empty leaf whose keys and items are ordinary objects. */
export function arrayLeaf<Item>(owner: Owner): Leaf<Item> {
  return new ArrayLeaf<Item>(owner, [], []);
}

class ArrayLeaf<Item> implements Leaf<Item> {
  readonly isLeaf = true;
  readonly owner: Owner;
  readonly #keys: string[];
  readonly #items: Item[];

  constructor(owner: Owner, keys: string[], items: Item[]) {
    this.owner = owner;
    this.#keys = keys;
    this.#items = items;
  }

  get size(): number {
    return this.#keys.length;
  }

  get maxSize(): number {
    return 64;
  }

  search(key: string): number {
    return searchKeys(this.#keys, key);
  }

  keyAt(position: number): string {
    return this.#keys[position] as string;
  }

  itemAt(position: number): Item {
    return this.#items[position] as Item;
  }

  replace(position: number, _key: string, item: Item): void {
    this.#items[position] = item;
  }

  insert(position: number, key: string, item: Item): void {
    insertAt(this.#keys, position, key);
    insertAt(this.#items, position, item);
  }

  setRun({ keys, items, previous }: Run<Item>, from: number, until: number): readonly Leaf<Item>[] {
    for (let at = from; at < until; at++) {
      const key = keys[at] as string;
      const position = this.search(key);
      if (position < 0) this.insert(~position, key, items[at] as Item);
      else {
        previous[at] = this.itemAt(position);
        this.replace(position, key, items[at] as Item);
      }
    }
    if (this.size <= this.maxSize) return [this];
    return evenRanges(this.size, this.maxSize).map(([start, end]) => this.#slice(start, end, this.owner));
  }

  remove(position: number): void {
    removeAt(this.#keys, position);
    removeAt(this.#items, position);
  }

  removeAll(positions: readonly number[]): void {
    for (const position of positions.toReversed()) this.remove(position);
  }

  copy(owner: Owner): Leaf<Item> {
    return this.#slice(0, this.size, owner);
  }

  concat(right: this, owner: Owner): Leaf<Item> {
    return new ArrayLeaf(owner, this.#keys.concat(right.#keys), this.#items.concat(right.#items));
  }

  split(owner: Owner): readonly [Leaf<Item>, Leaf<Item>] {
    const position = this.size >>> 1;
    return [this.#slice(0, position, owner), this.#slice(position, this.size, owner)];
  }

  pin(): void {}
  unpin(): void {}
  settle(): void {}

  #slice(from: number, until: number, owner: Owner): Leaf<Item> {
    return new ArrayLeaf(owner, this.#keys.slice(from, until), this.#items.slice(from, until));
  }
}

/** Cuts `size` positions into the fewest ranges of at most `maxSize`, which are about equal. */
export function evenRanges(size: number, maxSize: number): (readonly [start: number, end: number])[] {
  const length = Math.ceil(size / maxSize);
  return Array.from({ length }, (_, at) => [Math.floor(at * size / length), Math.floor((at + 1) * size / length)]);
}

/** Like {@link Leaf.search}, for an ascending array. */
export function searchKeys(keys: readonly string[], key: string): number {
  const position = lowerBound(keys, key);
  return position < keys.length && keys[position] === key ? position : ~position;
}

/** Returns the index of the first element >= `key`, or `until` if there is none from `from` up to there. */
export function lowerBound(keys: readonly string[], key: string, from = 0, until: number = keys.length): number {
  let low = from;
  let high = until;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? "") < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Inserts an element in place. */
export function insertAt<Element>(array: Element[], position: number, element: Element): void {
  // For the width of a node, a loop is several times as fast as splice or copyWithin.
  array.push(element);
  for (let slot = array.length - 1; slot > position; slot--) array[slot] = array[slot - 1] as Element;
  array[position] = element;
}

/** The inverse of {@link insertAt}. */
export function removeAt(array: unknown[], position: number): void {
  for (let slot = position + 1; slot < array.length; slot++) array[slot - 1] = array[slot];
  array.pop();
}
