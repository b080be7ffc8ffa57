/**
 * Executes a plan on a node, in slices of bounded work. A limit on work never changes the result: the caller either
 * runs all slices on a source that does not change, or drops the scan.
 *
 * @module
 */
import { costs, Matcher } from "./matcher.ts";
import { type KeyRange, MergedRanges, RangeCursor, rangesOf } from "./merge.ts";
import { PageBudget } from "./page_size.ts";
import { type Plan, type Position, PreparedPlan } from "./plan.ts";
import type { Source } from "./source.ts";
import type { Value } from "../../values.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { countWork } from "../../../raft/common/hooks/work.ts";
import { byteLengthOf } from "../../../raft/common/encoding/fields.ts";

const thresholds = defineThresholds("kvScan", {
  /** The work of a slice, which takes about 5 ms; see `costs`. */
  sliceWork: { normal: 16_000, tiny: 10 },
});

/** A record that a query has found. */
export interface FoundRecord {
  readonly id: string;
  /** Its position is `order + id`. */
  readonly order: string;
  readonly version: number;
  /** Its JSON. With `select`, that has only the selected fields other than `id`. */
  readonly value: Value;
}

/** The result of a plan. */
export interface ScanResult {
  /** None for a count. */
  readonly records: readonly FoundRecord[];
  /** The position of the last record if more follow; otherwise null. */
  readonly cursor: Position | null;
  /** The number of records that were counted or returned. */
  readonly count: number;
}

/** One run of a plan. */
export class Scan {
  /** The work of the last slice, as a share of a full one. */
  sliceShare = 0;
  readonly #source: Source;
  readonly #prepared: PreparedPlan;
  readonly #matcher: Matcher;
  readonly #slices: Generator<void, ScanResult>;
  readonly #hasSpare: boolean;
  #sliceEnd = 0;

  /** With `hasSpare`, a page that ends at its size also has the first record that does not fit. */
  constructor(source: Source, plan: Plan, hasSpare = false) {
    this.#hasSpare = hasSpare;
    this.#source = source;
    // A count is the same in both directions, and cheaper forward.
    this.#prepared = new PreparedPlan(plan.limit === 0 && plan.after === null ? { ...plan, reverse: false } : plan);
    this.#matcher = new Matcher(source, this.#prepared);
    this.#slices = this.#run();
  }

  /** Runs the next slice, of `size` times the usual work. Returns null if there are more. */
  runSlice(size = 1): ScanResult | null {
    const before = this.#matcher.spent;
    const work = size * thresholds.sliceWork;
    this.#sliceEnd = before + work;
    const next = this.#slices.next();
    const spent = this.#matcher.spent - before;
    this.sliceShare = spent / work;
    countWork(Math.ceil(spent / costs.lookup));
    return next.done ? next.value : null;
  }

  *#run(): Generator<void, ScanResult> {
    const matcher = this.#matcher;
    const ranges = rangesOf(this.#source, this.#prepared).filter(({ from, until }) => from < until);
    const isCount = this.#prepared.plan.limit === 0;
    if (isCount) {
      const count = ranges.reduce((sum, { from, until }) => sum + this.#source.entries.count(from, until), 0);
      matcher.spent += 2 * costs.lookup * ranges.length;
      if (this.#countsEachEntry(ranges)) return { records: [], cursor: null, count };
      // A first slice that cannot finish may be dropped, so it should do nothing.
      if (count * matcher.entryCost > this.#sliceEnd) yield;
    }
    const cursors = ranges.map((range) => new RangeCursor(this.#source, this.#prepared, range));
    matcher.spent += costs.lookup * ranges.length;
    const open = cursors.filter((cursor) => cursor.advance());
    if (!isCount || this.#hasArray) return yield* this.#walk(new MergedRanges(this.#prepared, open));
    // These ranges share no record, so their order does not matter.
    let count = 0;
    for (const cursor of open) count += (yield* this.#walk(new MergedRanges(this.#prepared, [cursor]))).count;
    return { records: [], cursor: null, count };
  }

  get #hasArray(): boolean {
    return this.#source.index?.paths.some(({ isArray }) => isArray) ?? false;
  }

  /** Whether each key of the ranges stands for a selected record of its own. */
  #countsEachEntry(ranges: readonly KeyRange[]): boolean {
    if (this.#source.index === undefined || this.#prepared.plan.after !== null) return false;
    return this.#matcher.matchesAll && (ranges.length <= 1 || !this.#hasArray);
  }

  *#walk(merged: MergedRanges): Generator<void, ScanResult> {
    const prepared = this.#prepared;
    const { limit, prefixes } = prepared.plan;
    const matcher = this.#matcher;
    const entryCost = costs.entry * (1 + Math.log2(prefixes.length) / 4);
    const mayRepeat = this.#hasArray;
    const records: FoundRecord[] = [];
    let count = 0;
    // A live query ends the page itself, so it may get more records, but never fewer.
    const page = this.#hasSpare ? new PageBudget(limit, 0) : PageBudget.of(prepared.plan, this.#source.prefix);
    let spareCount = Number(this.#hasSpare);
    let previous: Position | null = null;
    let cursor: Position | null = null;
    for (let at = merged.current; at !== undefined; merged.advance(), at = merged.current) {
      if (matcher.spent >= this.#sliceEnd) yield;
      matcher.spent += entryCost;
      const { id, position } = at;
      // A record that is in several ranges has the same position in each.
      const isRepeated = mayRepeat && position === previous;
      previous = position;
      if (id === "" || isRepeated || !prepared.isBehindAfter(position) || !matcher.matches(at)) continue;
      if (limit === 0) {
        count++;
        continue;
      }
      if (count === limit || (page.isFull && spareCount === 0)) return { records, cursor, count };
      const record = matcher.recordAt(at);
      if (record === undefined) continue;
      const value = matcher.project(record);
      if (!page.admit(position, byteLengthOf(value))) {
        if (spareCount === 0) return { records, cursor, count };
        spareCount--;
      }
      records.push({ id, order: position.slice(0, -id.length), version: record.version, value });
      cursor = position;
      count++;
    }
    return { records, cursor: null, count };
  }
}
