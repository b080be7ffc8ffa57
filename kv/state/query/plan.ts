/**
 * Which records a query selects, in which order, and with which fields. The node, transactions and live queries all
 * decide that here. It does no I/O.
 *
 * @module
 */
import {
  countValues,
  decodeValue,
  definitionOfSpec,
  entriesOf,
  type Indexer,
  indexerOf,
  type JsonObject,
  valueAt,
} from "../collections/index_keys.ts";
import { elementsOf, type FieldCondition, type Test, testOf } from "./conditions.ts";

export type { FieldCondition, Operator } from "./conditions.ts";

/**
 * A record's place in a query's order: the encoded values of the index's fields after the prefix, and then the id, also
 * in a unique index. Positions compare with `<`. A record with several entries in the ranges has the least of their
 * positions, in both directions.
 */
export type Position = string;

/** A checked query. It is plain data; `formatPlan` gives its text. */
export interface Plan {
  /** The `specOf` an index, or "" for the order of ids. */
  readonly index: string;
  /** The encoded values of the index's first fields, for each range: distinct, and equally many. `[""]` fixes none. */
  readonly prefixes: readonly string[];
  /** The inclusive lower bound of the positions. */
  readonly from: string;
  /** The exclusive upper bound of the positions, or null if there is none. */
  readonly to: string | null;
  /** All must hold. */
  readonly where: readonly FieldCondition[];
  /** The names of top-level fields, or null for the whole record. */
  readonly select: readonly string[] | null;
  readonly reverse: boolean;
  /** Only records behind this position, in the query's direction, are selected. */
  readonly after: Position | null;
  /** The maximum number of records; 0 counts. */
  readonly limit: number;
}

/** Counts all records. */
export const everything: Plan = {
  index: "",
  prefixes: [""],
  from: "",
  to: null,
  where: [],
  select: null,
  reverse: false,
  after: null,
  limit: 0,
};

/** A prepared {@link FieldCondition}. */
export interface PlanFilter extends FieldCondition {
  /** The parts of the path. */
  readonly names: readonly string[];
  readonly test: Test;
}

/** Whether a record meets all these conditions. */
export function meetsAll(filters: readonly PlanFilter[], id: string, doc: JsonObject): boolean {
  for (const { names, test } of filters) if (!test(valueAt(doc, id, names))) return false;
  return true;
}

/** A field of the index that the prefixes fix. `parts` has the encoding of each value that one of them has there. */
type FixedField = Indexer["paths"][number] & { readonly parts: Map<unknown, string> };

/** A {@link Plan}, prepared for testing many records. */
export class PreparedPlan {
  readonly plan: Plan;
  readonly filters: readonly PlanFilter[];
  /** The number of the index's fields that the prefixes fix. */
  readonly fixedCount: number;
  /** The other fields. The keys of its entries are positions. */
  readonly order: Indexer;
  readonly #fixed: readonly FixedField[];
  /** Null if they are all combinations of the fixed fields' values, as those of a program's query are. */
  readonly #prefixes: ReadonlySet<string> | null;

  constructor(plan: Plan) {
    this.plan = plan;
    this.filters = plan.where.map((one) => ({ ...one, names: one.path.split("."), test: testOf(one) }));
    const fields = plan.index === "" ? [] : definitionOfSpec(plan.index).fields;
    const { paths } = indexerOf({ fields, unique: false });
    this.fixedCount = countValues(plan.prefixes[0] ?? "");
    this.order = { prefix: "", paths: paths.slice(this.fixedCount), unique: false };
    this.#fixed = paths.slice(0, this.fixedCount).map((path) => ({ ...path, parts: new Map() }));
    for (const prefix of plan.prefixes) {
      const parts = prefix.split("#");
      this.#fixed.forEach((field, at) => field.parts.set(decodeValue(parts[at] ?? ""), `${parts[at]}#`));
    }
    const combinations = this.#fixed.reduce((product, { parts }) => product * parts.size, 1);
    const prefixes = new Set(plan.prefixes);
    this.#prefixes = prefixes.size === combinations ? null : prefixes;
  }

  /** Returns a record's position; null unless it is in the ranges, behind `after`, and meets all conditions. */
  positionOf(id: string, doc: JsonObject): Position | null {
    if (!this.#hasFixedValues(id, doc) || !meetsAll(this.filters, id, doc)) return null;
    if (this.#prefixes !== null && this.#prefixesOf(id, doc).isDisjointFrom(this.#prefixes)) return null;
    const position = this.orderOf(id, doc);
    return position !== null && this.isInBounds(position) && this.isBehindAfter(position) ? position : null;
  }

  /**
   * Returns the position of any record, even one that the query does not select, from the fields of {@link order} alone.
   * Returns null if the index would have no entry for it.
   */
  orderOf(id: string, doc: JsonObject): Position | null {
    let least: Position | null = null;
    let leastInBounds: Position | null = null;
    for (const { key } of entriesOf([this.order], id, doc)[0] ?? []) {
      if (least === null || key < least) least = key;
      if (this.isInBounds(key) && (leastInBounds === null || key < leastInBounds)) leastInBounds = key;
    }
    return leastInBounds ?? least;
  }

  /** Whether a position is between `from` and `to`. */
  isInBounds(position: Position): boolean {
    const { from, to } = this.plan;
    return position >= from && (to === null || position < to);
  }

  /** Whether a position follows `after`. */
  isBehindAfter(position: Position): boolean {
    return this.plan.after === null || this.precedes(this.plan.after, position);
  }

  /** Whether one position comes before another, in the query's direction. */
  precedes(one: Position, other: Position): boolean {
    return this.plan.reverse ? one > other : one < other;
  }

  /** Returns a new object with the id and the selected fields that the record has. It shares their values with `doc`. */
  project(id: string, doc: JsonObject): JsonObject & { id: string } {
    const { select } = this.plan;
    if (select === null) return { ...doc, id };
    const names = select.filter((name) => name !== "id" && Object.hasOwn(doc, name));
    return { id, ...Object.fromEntries(names.map((name) => [name, doc[name]])) };
  }

  /** It allocates nothing, because every live query tests every change. */
  #hasFixedValues(id: string, doc: JsonObject): boolean {
    for (const { names, isArray, parts } of this.#fixed) {
      const value = valueAt(doc, id, names);
      const hasValue = isArray ? elementsOf(value).some((element) => parts.has(element)) : parts.has(value);
      if (!hasValue) return false;
    }
    return true;
  }

  /** Returns the combinations of a record's values that the fixed fields have. */
  #prefixesOf(id: string, doc: JsonObject): Set<string> {
    let prefixes = [""];
    for (const { names, isArray, parts } of this.#fixed) {
      const value = valueAt(doc, id, names);
      const found = new Set((isArray ? elementsOf(value) : [value]).flatMap((element) => parts.get(element) ?? []));
      prefixes = prefixes.flatMap((prefix) => Array.from(found, (part) => prefix + part));
    }
    return new Set(prefixes);
  }
}
