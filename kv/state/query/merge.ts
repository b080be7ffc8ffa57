/**
 * Walks the ranges of a plan in the order of their positions.
 *
 * @module
 */
import { encodedNull, endOfValues, joined } from "../collections/index_keys.ts";
import { type BorrowedEntry, valueOf } from "../entry.ts";
import { childrenOf } from "../indexing/children.ts";
import type { Position, PreparedPlan } from "./plan.ts";
import type { Source } from "./source.ts";
import { endOfPrefix } from "../../values.ts";

/** The keys of one prefix of a plan. They include the key of `after`, if there is one. */
export interface KeyRange {
  /** What precedes the position in each key. */
  readonly base: string;
  readonly from: string;
  readonly until: string;
}

/** Returns the keys that a plan must visit. */
export function rangesOf({ prefix: records, index }: Source, { plan, order }: PreparedPlan): KeyRange[] {
  const { to, after, reverse } = plan;
  return plan.prefixes.map((prefix) => {
    const base = joined(index?.prefix ?? records, prefix);
    let from = joined(base, plan.from);
    let until = to === null ? endOfPrefix(base) as string : joined(base, to);
    if (after === null) return { base, from, until };
    const values = after.slice(0, endOfValues(after, 0, order.paths.length));
    const omitsId = index?.unique === true && !`#${prefix}${values}`.includes(`#${encodedNull}`);
    const key = joined(base, omitsId ? values : after);
    if (reverse && key < until) until = `${key}\0`;
    if (!reverse && key > from) from = key;
    return { base, from, until };
  });
}

/** A range, at its current key. */
export class RangeCursor {
  key = "";
  /** "" if the key is neither a record nor an entry of one. */
  id = "";
  position: Position = "";
  /** In the order of ids, the record. */
  record: BorrowedEntry | null = null;
  readonly #items: Iterator<readonly [string, BorrowedEntry | null]>;
  readonly #start: number;
  readonly #index: Source["index"];
  readonly #orderCount: number;

  constructor(source: Source, { plan: { reverse }, order }: PreparedPlan, { base, from, until }: KeyRange) {
    const { prefix, records, entries, index } = source;
    const items = index === undefined
      ? childrenOf({ entries: records }, prefix, from, until, reverse)
      : entries[reverse ? "rangeBack" : "range"](from, until);
    this.#items = items;
    this.#start = base.length;
    this.#index = index;
    this.#orderCount = order.paths.length;
  }

  /** Returns false at the end. */
  advance(): boolean {
    const next = this.#items.next();
    if (next.done) return false;
    const [key, entry] = next.value;
    this.key = key;
    this.position = key.slice(this.#start);
    if (this.#index === undefined || entry === null) {
      this.id = entry === null ? "" : this.position;
      this.record = entry;
      return true;
    }
    this.id = valueOf(entry) as string;
    const omitsId = this.#index.unique && endOfValues(key, this.#start, this.#orderCount) === key.length;
    if (omitsId) this.position += this.id;
    return true;
  }
}

/** Merges ranges. It is a binary heap, whose top is the range with the next position. */
export class MergedRanges {
  readonly #prepared: PreparedPlan;
  readonly #heap: RangeCursor[];

  /** Each cursor must be at a key. */
  constructor(prepared: PreparedPlan, cursors: readonly RangeCursor[]) {
    this.#prepared = prepared;
    this.#heap = [...cursors];
    for (let at = cursors.length >> 1; at >= 0; at--) this.#sink(at);
  }

  /** Undefined at the end. */
  get current(): RangeCursor | undefined {
    return this.#heap[0];
  }

  advance(): void {
    const heap = this.#heap;
    if (heap[0]?.advance() === false) {
      const last = heap.pop() as RangeCursor;
      if (heap.length > 0) heap[0] = last;
    }
    this.#sink(0);
  }

  #sink(start: number): void {
    const heap = this.#heap;
    for (let at = start, child = 2 * at + 1; child < heap.length; at = child, child = 2 * at + 1) {
      if (child + 1 < heap.length && this.#precedes(child + 1, child)) child++;
      if (!this.#precedes(child, at)) return;
      const moved = heap[at] as RangeCursor;
      heap[at] = heap[child] as RangeCursor;
      heap[child] = moved;
    }
  }

  #precedes(one: number, other: number): boolean {
    const heap = this.#heap;
    return this.#prepared.precedes((heap[one] as RangeCursor).position, (heap[other] as RangeCursor).position);
  }
}
