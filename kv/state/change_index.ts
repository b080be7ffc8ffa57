/**
 * Finds the changes of the watched keys in a list of changes.
 *
 * @module
 */
import { countWork } from "../../raft/common/hooks/work.ts";

/** The keys of a watch: a single key, or all keys with a prefix. */
export interface WatchSelection {
  /** Whether `key` is a prefix. */
  readonly isPrefix: boolean;
  /** The key or the prefix; a prefix may be "". */
  readonly key: string;
  /** Whether the deletion of an expired key has the value `expiryMark` instead of "". */
  readonly reportsExpiry?: boolean | undefined;
}

/** Whether a watch selects a key. */
export function selects({ isPrefix, key }: WatchSelection, other: string): boolean {
  return isPrefix ? other.startsWith(key) : other === key;
}

/** Whether a watch selects any key from `first` through `last`. */
export function overlaps(selection: WatchSelection, first: string, last: string): boolean {
  if (last < selection.key) return false;
  return first <= selection.key || selects(selection, first);
}

/** Returns the first number below `length` for which `isPast` holds, or `length`. It must hold for all greater ones. */
export function firstWhere(length: number, isPast: (at: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isPast(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** The keys are sorted once searches have wasted this many visits per key, which is about what sorting costs. */
const visitsPerSort = 8;

/**
 * A list of keys that is indexed lazily. Writers only append, so a list that nobody searches costs nothing more.
 * However many searches there are, they spend a constant amount of work on each key that they do not select.
 */
export class ChangeIndex {
  /** In the order of their changes. Use {@link truncate} to remove keys. */
  readonly keys: string[];
  /** The lowest and highest of the first `#boundedCount` keys. */
  #lowest = "";
  #highest = "";
  #boundedCount = 0;
  /** The positions of the first `#order.length` keys, sorted by key. */
  #order: readonly number[] = [];
  #wastedVisits = 0;

  constructor(keys: string[] = []) {
    this.keys = keys;
  }

  /** Keeps only the first `length` keys. */
  truncate(length: number): void {
    this.keys.length = length;
    this.#boundedCount = Math.min(this.#boundedCount, length);
    if (this.#order.length > length) this.#order = [];
  }

  /** Returns the positions of the selected keys from position `from` on, in ascending order. */
  find(selection: WatchSelection, from: number): number[] {
    const { keys } = this;
    this.#extendBounds();
    if (!overlaps(selection, this.#lowest, this.#highest)) return [];
    if (this.#wastedVisits > visitsPerSort * keys.length) this.#sort();
    const order = this.#order;
    const keyAt = (rank: number): string => keys[order[rank] ?? 0] ?? "";
    const low = firstWhere(order.length, (rank) => keyAt(rank) >= selection.key);
    const high = firstWhere(order.length, (rank) => rank >= low && !selects(selection, keyAt(rank)));
    const usesOrder = high - low < (order.length - from) / 2;
    const found = usesOrder ? order.slice(low, high).filter((at) => at >= from).sort((a, b) => a - b) : [];
    const start = usesOrder ? order.length : from;
    for (let at = start; at < keys.length; at++) {
      if (selects(selection, keys[at] ?? "")) found.push(at);
      else if (at >= order.length) this.#wastedVisits++;
    }
    countWork(1 + (usesOrder ? high - low : 0) + Math.max(0, keys.length - start));
    return found;
  }

  #extendBounds(): void {
    const { keys } = this;
    countWork(keys.length - this.#boundedCount);
    if (this.#boundedCount === 0) {
      this.#lowest = keys[0] ?? "";
      this.#highest = this.#lowest;
    }
    for (; this.#boundedCount < keys.length; this.#boundedCount++) {
      const key = keys[this.#boundedCount] ?? "";
      if (key < this.#lowest) this.#lowest = key;
      else if (key > this.#highest) this.#highest = key;
    }
  }

  #sort(): void {
    const { keys } = this;
    countWork(keys.length);
    this.#order = keys.map((_, at) => at).sort((a, b) => (keys[a] ?? "") < (keys[b] ?? "") ? -1 : 1);
    this.#wastedVisits = 0;
  }
}
