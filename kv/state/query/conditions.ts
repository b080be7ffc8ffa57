/**
 * The conditions of a query's `where`. Values compare as in an index, but without being encoded, so a string may have
 * any length.
 *
 * @module
 */
import type { IndexValue } from "../collections/index_keys.ts";

/** What a condition tests. Equality is "in", `not` is "notIn", and `has` is "hasEvery". */
export type Operator = "in" | "notIn" | "lt" | "lte" | "gt" | "gte" | "startsWith" | "hasEvery";

/** A condition on one field. */
export interface FieldCondition {
  /** Such as "home.city". A missing value is null. */
  readonly path: string;
  readonly operator: Operator;
  /** Exactly one for a comparison, and one string for "startsWith". */
  readonly values: readonly IndexValue[];
}

/** Whether a condition holds for a field's parsed value. */
export type Test = (value: unknown) => boolean;

/** Returns the values by which an index on "field[]" finds a record. Anything but an array or null is its own element. */
export function elementsOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return value === null ? [] : [value];
}

/** Prepares a condition. */
export function testOf({ operator, values }: FieldCondition): Test {
  // A set takes -0 for 0, as an index does.
  const set = new Set<unknown>(values);
  // Two values of any one type compare with `<` as they do in an index.
  const bound = values[0] as string;
  const isComparable = (value: unknown): value is string =>
    bound === null ? value === null : typeof value === typeof bound;
  switch (operator) {
    case "in":
      // A set would hash each string.
      return values.length === 1 ? (value) => value === bound : (value) => set.has(value);
    case "notIn":
      return (value) => !set.has(value);
    case "lt":
      return (value) => isComparable(value) && value < bound;
    case "lte":
      return (value) => isComparable(value) && value <= bound;
    case "gt":
      return (value) => isComparable(value) && value > bound;
    case "gte":
      return (value) => isComparable(value) && value >= bound;
    case "startsWith":
      return (value) => typeof value === "string" && value.startsWith(bound);
    case "hasEvery":
      return (value) => hasEvery(elementsOf(value), set);
  }
}

/** A few values are searched directly. More would take quadratic time. */
const maxSearches = 8;

function hasEvery(elements: readonly unknown[], wanted: ReadonlySet<unknown>): boolean {
  if (wanted.size > elements.length) return false;
  if (wanted.size > maxSearches) return wanted.isSubsetOf(new Set(elements));
  for (const value of wanted) if (!elements.includes(value)) return false;
  return true;
}
