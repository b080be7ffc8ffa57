/**
 * The queries within a transaction. The client reads each range unfiltered, adds the transaction's own writes, and then
 * filters and merges as the node would. So the commit can check all that the query has examined.
 *
 * A part of a range is guarded by the versions of its records, and by the number of its entries. If both hold at the
 * commit, it has those records and no others.
 *
 * @module
 */
import type { Attempt } from "./attempt.ts";
import { cannotQuery } from "./errors.ts";
import type { Handle } from "./handle.ts";
import { entriesIn, type OwnWrites } from "./own_writes.ts";
import { type Found, readRange, type Result } from "./queries.ts";
import { after, allIds, beginsWithTie, contains, entryKeyOf, mayRepeat, type Range, rangeOf, upTo } from "./ranges.ts";
import type { Value } from "../client/mod.ts";
import { maxPageKeys, maxTransactionOperations } from "../limits.ts";
import { type JsonObject, parseObject } from "../state/collections/index_keys.ts";
import { PageBudget } from "../state/query/page_size.ts";
import { type Plan, type Position, PreparedPlan } from "../state/query/plan.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import { byteLengthOf } from "../../raft/common/encoding/fields.ts";

const thresholds = defineThresholds("collectionQuery", {
  /** The minimum number of records that a filter reads at first. Each further read of a range takes twice as many. */
  firstRead: { normal: 200, tiny: 1 },
});

/** A record that the query selects. `version` is null for an own write. */
interface SelectedRow {
  readonly id: string;
  readonly position: Position;
  readonly value: Value;
  readonly doc: JsonObject | null;
  readonly version: number | null;
}

/** Runs a query, and makes the transaction depend on its result. */
export function queryInTx(tx: Attempt, handle: Handle, plan: Plan): Promise<Result> {
  const index = handle.indexWith(plan.index);
  const ranges = plan.prefixes.map((prefix) => rangeOf(index, plan, prefix));
  const isFiltered = plan.where.length > 0 || mayRepeat(index, plan);
  if (plan.limit === 0 && !isFiltered) return countInTx(tx, handle, ranges);
  const size = Math.ceil(Math.max(plan.limit, isFiltered ? thresholds.firstRead : 1) / ranges.length);
  const walks = ranges.map((range) => {
    const limit = size + Number(beginsWithTie(index, plan, range.prefix));
    return new Walk(tx, handle, { ...range, limit: Math.min(limit, maxPageKeys) });
  });
  const reading = Promise.all(walks.map((walk) => walk.read()));
  reading.catch(() => {});
  return tx.inTurn(async () => {
    const firstEntries = (await reading).flat();
    const rows = new SelectedRows(handle, plan, tx.writesIn(handle), ranges);
    rows.addStored(firstEntries);
    const { page, cursor } = await fillPage(rows, walks);
    for (const walk of walks) walk.guard(cursor);
    // A record that has changed meanwhile may have been read only at an entry behind the cursor.
    for (const { id, value, version } of page) if (version !== null) tx.saw(handle.records + id, { value, version });
    return { records: plan.limit === 0 ? [] : page.map((row) => rows.recordOf(row)), cursor, count: page.length };
  }, true);
}

/** Each record has at most one entry in the ranges. */
function countInTx(tx: Attempt, handle: Handle, ranges: readonly Range[]): Promise<Result> {
  const reading = Promise.all(ranges.map(async (range) => ({ range, found: await readRange(tx.call, handle, range) })));
  reading.catch(() => {});
  return tx.inTurn(async () => {
    let count = 0;
    for (const { range, found } of await reading) {
      const { removed, added } = tx.writesIn(handle).overlayOf(range.index);
      tx.counted(handle, found.isVacant ? allIds : range, found.count);
      count += found.count - removed.within(range).length + added.within(range).length;
    }
    return { records: [], cursor: null, count };
  }, true);
}

/** Reads on until no range can have a further record for the page. */
async function fillPage(
  rows: SelectedRows,
  walks: readonly Walk[],
): Promise<{ page: SelectedRow[]; cursor: Position | null }> {
  for (;;) {
    const { page, end } = rows.firstPage();
    const unfinished = walks.filter((walk) => !walk.isDone);
    const behind = unfinished.filter((walk) => end === null || !walk.hasReached(end));
    if (behind.length === 0) return { page, cursor: unfinished.length > 0 || rows.count > page.length ? end : null };
    const examined = (end === null ? walks : behind).reduce((sum, walk) => sum + walk.examined, 0);
    if (examined > maxTransactionOperations) {
      const problem = `it examines over ${maxTransactionOperations} records, which is more than a commit can check`;
      throw cannotQuery(`${problem}; narrow its range with an index, or run it outside transact()`);
    }
    rows.addStored((await Promise.all(behind.map((walk) => walk.read()))).flat());
  }
}

/** The records that a query has selected so far. */
class SelectedRows {
  readonly #handle: Handle;
  readonly #prepared: PreparedPlan;
  readonly #writes: OwnWrites;
  readonly #rows: SelectedRow[] = [];
  /** The versions and ids that have been tested. */
  readonly #tested = new Set<string>();

  constructor(handle: Handle, plan: Plan, writes: OwnWrites, ranges: readonly Range[]) {
    this.#handle = handle;
    this.#prepared = new PreparedPlan(plan);
    this.#writes = writes;
    for (const range of ranges) {
      for (const { id } of writes.overlayOf(range.index).added.within(range)) {
        this.#add(id, writes.byId.get(id)?.next as Value, null);
      }
    }
  }

  get count(): number {
    return this.#rows.length;
  }

  addStored(entries: Found["entries"]): void {
    for (const { key, value, version } of entries) {
      const id = this.#handle.idOf(key);
      if (!this.#writes.byId.has(id)) this.#add(id, value, version);
    }
  }

  /** `end` is the last position of a full page; null if it has space for more. A count takes all rows. */
  firstPage(): { page: SelectedRow[]; end: Position | null } {
    const prepared = this.#prepared;
    const { limit, select } = prepared.plan;
    if (limit === 0) return { page: this.#rows, end: null };
    this.#rows.sort((one, other) => prepared.precedes(one.position, other.position) ? -1 : 1);
    const page: SelectedRow[] = [];
    const space = PageBudget.of(prepared.plan, this.#handle.records);
    for (const row of this.#rows) {
      const json = select === null ? row.value : JSON.stringify(this.recordOf(row));
      if (space.admit(row.position, byteLengthOf(json))) page.push(row);
      if (space.isFull) return { page, end: page.at(-1)?.position ?? null };
    }
    return { page, end: null };
  }

  recordOf({ id, value, doc }: SelectedRow): JsonObject {
    return this.#prepared.project(id, doc ?? this.#handle.parseAsStored(id, value));
  }

  #add(id: string, value: Value, version: number | null): void {
    const name = `${version} ${id}`;
    if (this.#tested.has(name)) return;
    this.#tested.add(name);
    const doc = parseObject(value);
    const position = this.#prepared.positionOf(id, doc ?? {});
    if (position !== null) this.#rows.push({ id, position, value, doc, version });
  }
}

/** Reads one range, a part at a time. */
class Walk {
  readonly #tx: Attempt;
  readonly #handle: Handle;
  readonly #parts: { readonly range: Range; readonly found: Found }[] = [];
  /** What has not been read; null at the end. */
  #rest: Range | null;

  constructor(tx: Attempt, handle: Handle, range: Range) {
    this.#tx = tx;
    this.#handle = handle;
    this.#rest = range;
  }

  get isDone(): boolean {
    return this.#rest === null;
  }

  /** The number of entries that have been read. */
  get examined(): number {
    return this.#parts.reduce((sum, { found }) => sum + found.entries.length, 0);
  }

  async read(): Promise<Found["entries"]> {
    const range = this.#rest;
    if (range === null) return [];
    const found = await readRange(this.#tx.call, this.#handle, range);
    this.#parts.push({ range: upTo(range, found.cursor), found });
    const limit = Math.min(2 * range.limit, maxPageKeys);
    this.#rest = found.cursor === null ? null : { ...after(range, found.cursor), limit };
    return found.entries;
  }

  /** Whether all entries up to a position have been read. */
  hasReached(position: Position): boolean {
    const rest = this.#rest;
    if (rest === null) return true;
    const key = entryKeyOf(rest.index, rest.prefix, position);
    return rest.reverse ? rest.to !== null && key >= rest.to : key < rest.from;
  }

  /** Makes the transaction depend on what has been read up to `end`, or on all of it for null. */
  guard(end: Position | null): void {
    const tx = this.#tx;
    const handle = this.#handle;
    for (const { range, found } of this.#parts) {
      const covered = upTo(range, end === null ? null : entryKeyOf(range.index, range.prefix, end));
      const isWhole = covered.from === range.from && covered.to === range.to;
      const entries = isWhole ? found.entries : entriesWithin(handle, covered, found.entries);
      tx.counted(handle, found.isVacant ? allIds : covered, entries.length);
      for (const entry of entries) tx.saw(entry.key, entry);
    }
  }
}

/** Returns what a read of a part of their range would have found: a record for each of its entries there. */
function entriesWithin(handle: Handle, range: Range, entries: Found["entries"]): Found["entries"] {
  return [...new Map(entries.map((entry) => [entry.key, entry])).values()].flatMap((entry) =>
    entriesIn(range.index, handle.idOf(entry.key), entry.value).filter(({ key }) => contains(range, key)).map(() =>
      entry
    )
  );
}
