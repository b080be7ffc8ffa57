/**
 * The first records of a query, in order, which follow the changes of the collection. It does no I/O.
 *
 * Invariant: **the rows are all records of the query up to a position.** So a change needs only a comparison with that
 * position. There are a few more rows than the page has, which move up when records leave it.
 *
 * @module
 */
import type { RecordStore } from "./store.ts";
import { maxPageKeys } from "../../limits.ts";
import type { FoundAnswer } from "../../operations/answers.ts";
import { firstWhere } from "../../state/change_index.ts";
import type { JsonObject } from "../../state/collections/index_keys.ts";
import { MemberReader } from "../../state/query/members.ts";
import { PageBudget } from "../../state/query/page_size.ts";
import { type Plan, type Position, PreparedPlan } from "../../state/query/plan.ts";
import type { Value } from "../../values.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { byteLengthOf } from "../../../raft/common/encoding/fields.ts";

const thresholds = defineThresholds("collectionLive", {
  /** This many records may leave a full page before it needs a read. */
  spareRows: { normal: 10, tiny: 1 },
});

/** Returns the plan that reads a query's page and its spare rows. */
export function withSpareRows(plan: Plan): Plan {
  return { ...plan, limit: Math.min(plan.limit + thresholds.spareRows, maxPageKeys) };
}

/** The state of a record after a command. All views of a collection share it. */
export interface Change {
  readonly id: string;
  readonly index: number;
  /** Null if the record was deleted. */
  readonly stored: Value | null;
  /** Null unless `stored` is a JSON object. */
  readonly doc: JsonObject | null;
}

/** A query, and its collection. */
export interface RowSource {
  readonly store: RecordStore;
  readonly plan: PreparedPlan;
  /** Null without `select`. */
  readonly selected: MemberReader | null;
}

export function sourceOf(store: RecordStore, plan: Plan): RowSource {
  const selected = plan.select && new MemberReader(plan.select.filter((name) => name !== "id"));
  return { store, plan: new PreparedPlan(plan), selected };
}

/** A record of a query. It never changes. */
export class Row {
  readonly id: string;
  readonly position: Position;
  readonly jsonBytes: number;
  readonly #source: RowSource;
  readonly #stored: Value;
  #json: string | undefined;

  /** `stored` has only the selected fields. `record` saves parsing it again. */
  constructor(source: RowSource, id: string, position: Position, stored: Value, record?: JsonObject) {
    this.id = id;
    this.position = position;
    this.jsonBytes = byteLengthOf(stored);
    this.#source = source;
    this.#stored = stored;
    this.#json = record && JSON.stringify(record);
  }

  /** Throws as {@link toRecord} does. */
  get json(): string {
    this.#json ??= JSON.stringify(this.toRecord());
    return this.#json;
  }

  /** Returns a new object. Throws as `RecordStore.parse` does. */
  toRecord(): JsonObject {
    const { store, plan } = this.#source;
    return plan.project(this.id, store.parse(this.id, this.#stored));
  }

  /** Whether a reader sees no difference. */
  equals(other: Row): boolean {
    return this.id === other.id && (this.#stored === other.#stored || this.json === other.json);
  }
}

/** See the module comment. */
export class Rows {
  readonly #source: RowSource;
  readonly #rows: Row[];
  readonly #byId: Map<string, Row>;
  readonly #readIndex: number;
  /** Records behind this position are unknown; null if the rows are all that the query has. */
  #end: Position | null;
  #index: number;

  constructor(source: RowSource, { records, cursor, index }: FoundAnswer) {
    const rows = records.map(({ id, order, value }) => new Row(source, id, order + id, value));
    this.#source = source;
    this.#rows = rows;
    this.#byId = new Map(rows.map((row) => [row.id, row]));
    this.#end = cursor;
    this.#readIndex = index;
    this.#index = index;
  }

  /** The index of the last command that the rows reflect. */
  get index(): number {
    return this.#index;
  }

  /** Applies the changes that the read has not seen. Returns false if the page is certainly the same. */
  apply(changes: Iterable<Change>): boolean {
    let isAffected = false;
    for (const change of changes) {
      if (change.index <= this.#readIndex) continue;
      this.#index = Math.max(this.#index, change.index);
      const wasRemoved = this.#remove(change.id);
      const wasInserted = this.#insert(change);
      if (wasRemoved || wasInserted) isAffected = true;
    }
    return isAffected;
  }

  /** Returns what `list` gives at {@link index}, or null if that takes a read. Drops the rows beyond the spare ones. */
  page(): Row[] | null {
    const rows = this.#rows;
    const length = this.#pageLength();
    if (length === rows.length && this.#isShort) return null;
    const dropped = rows.splice(length + thresholds.spareRows);
    for (const { id } of dropped) this.#byId.delete(id);
    if (dropped.length > 0) this.#end = (rows.at(-1) as Row).position;
    return rows.slice(0, length);
  }

  /** Whether the query has further records, and its limit would admit one. */
  get #isShort(): boolean {
    return this.#end !== null && this.#rows.length < this.#source.plan.plan.limit;
  }

  #pageLength(): number {
    const { plan, store } = this.#source;
    const page = PageBudget.of(plan.plan, store.prefix);
    const end = this.#rows.findIndex(({ position, jsonBytes }) => !page.admit(position, jsonBytes));
    return end < 0 ? this.#rows.length : end;
  }

  #remove(id: string): boolean {
    const row = this.#byId.get(id);
    if (row === undefined) return false;
    this.#byId.delete(id);
    this.#rows.splice(this.#placeOf(row.position), 1);
    return true;
  }

  #insert({ id, stored, doc }: Change): boolean {
    if (stored === null) return false;
    const source = this.#source;
    const { plan, selected } = source;
    const position = plan.positionOf(id, doc ?? {});
    if (position === null || (this.#end !== null && plan.precedes(this.#end, position))) return false;
    const row = doc === null
      ? new Row(source, id, position, stored)
      : new Row(source, id, position, selected?.pick(stored) ?? stored, plan.project(id, doc));
    this.#byId.set(id, row);
    this.#rows.splice(this.#placeOf(position), 0, row);
    return true;
  }

  /** Returns the number of rows before a position. */
  #placeOf(position: Position): number {
    const rows = this.#rows;
    const { plan } = this.#source;
    return firstWhere(rows.length, (at) => !plan.precedes((rows[at] as Row).position, position));
  }
}
