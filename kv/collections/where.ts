/**
 * Checks a query's `where`, which may come from JSON, and turns it into conditions. Nothing is guessed: a value that is
 * undefined by mistake must not select every record.
 *
 * @module
 */
import { cannotQuery } from "./errors.ts";
import type { IndexValue } from "./types.ts";
import type { FieldCondition } from "../state/query/plan.ts";
import { isRecord } from "../../raft/common/arguments.ts";
import { describeNumber, describeType } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

type ValueCondition = Omit<FieldCondition, "path">;

/** Each takes the operand, and its place for an error's message. */
const operators = new Map<string, (given: unknown, place: string) => ValueCondition>([
  ["in", (given, place) => ({ operator: "in", values: valuesOf(given, place) })],
  ["not", (given, place) => ({ operator: "notIn", values: alternativesOf(given, place) })],
  ["lt", (given, place) => ({ operator: "lt", values: [boundOf(given, place)] })],
  ["lte", (given, place) => ({ operator: "lte", values: [boundOf(given, place)] })],
  ["gt", (given, place) => ({ operator: "gt", values: [boundOf(given, place)] })],
  ["gte", (given, place) => ({ operator: "gte", values: [boundOf(given, place)] })],
  ["startsWith", (given, place) => ({ operator: "startsWith", values: [stringOf(given, place)] })],
  ["has", (given, place) => ({ operator: "hasEvery", values: [valueOf(given, place)] })],
  ["hasEvery", (given, place) => ({ operator: "hasEvery", values: valuesOf(given, place) })],
]);

const operatorNames = (): string => [...operators.keys()].join(", ");

/** Names that are separated by dots. Brackets are reserved. */
export const isPath = (path: string): boolean => /^[^.[\]]+(\.[^.[\]]+)*$/.test(path);

/** Returns the conditions in one order, so that equal filters have equal plans and accept each other's cursors. */
export function conditionsOf(where: Readonly<Record<string, unknown>>): FieldCondition[] {
  return namesOf(where).flatMap((path) => {
    const place = `${quote(path)} in where`;
    if (!isPath(path)) throw cannotQuery(`${place} is no field; give a name such as "tags", or a path such as "a.b"`);
    return testsOf(where[path], place).map((test) => ({ path, ...test }));
  });
}

function testsOf(given: unknown, place: string): ValueCondition[] {
  if (Array.isArray(given)) throw cannotQuery(`${place} is an array; give { in: […] }, or { hasEvery: […] }`);
  if (!isRecord(given)) return [{ operator: "in", values: [valueOf(given, place)] }];
  const names = namesOf(given);
  if (names.length === 0) throw cannotQuery(`${place} has no operator; remove it, or use one of ${operatorNames()}`);
  return names.map((name) => {
    const testOf = operators.get(name);
    if (testOf !== undefined) return testOf(given[name], `${name} of ${place}`);
    const advice = `use one of ${operatorNames()}, or name a nested field by its path, as in "home.city"`;
    throw cannotQuery(`the operator ${quote(name)} of ${place} is unknown; ${advice}`);
  });
}

/** Includes inherited names, as the check of options does: to ignore one would select more records. */
function namesOf(object: object): string[] {
  const names: string[] = [];
  for (const name in object) names.push(name);
  return names.sort();
}

/** Returns the distinct values of a value, or of `{ in: […] }`. */
export function alternativesOf(given: unknown, place: string): IndexValue[] {
  if (!isRecord(given)) return [valueOf(given, place)];
  const other = namesOf(given).find((name) => name !== "in");
  if (other === undefined) return valuesOf(given.in, `in of ${place}`);
  throw cannotQuery(`${place} has the operator ${quote(other)}; give a value, or { in: […] }`);
}

function valuesOf(given: unknown, place: string): IndexValue[] {
  if (!Array.isArray(given)) throw cannotQuery(`${place} is ${describeType(given)}; give an array of values`);
  const values = new Set(Array.from(given, (value) => valueOf(value, `an element of ${place}`)));
  const nameOf = (value: IndexValue): string => `${typeof value} ${value}`;
  return [...values].sort((one, other) => nameOf(one) < nameOf(other) ? -1 : 1);
}

function valueOf(given: unknown, place: string): IndexValue {
  if (given === null || typeof given === "string" || typeof given === "boolean") return given;
  if (typeof given === "number" && !Number.isNaN(given)) return given;
  throw cannotQuery(`${place} is ${describeNumber(given)}; give a string, a number, a boolean or null`);
}

function boundOf(given: unknown, place: string): IndexValue {
  if (given === null) throw cannotQuery(`${place} is null, which bounds nothing; give a value, or remove it`);
  return valueOf(given, place);
}

function stringOf(given: unknown, place: string): string {
  if (typeof given === "string") return given;
  throw cannotQuery(`${place} is ${describeType(given)}; give a string`);
}
