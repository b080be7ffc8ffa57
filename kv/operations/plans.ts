/**
 * The query that filters, merges and projects the records of a collection, and the text of its plan.
 * `kv/machine/scans.ts` answers it.
 *
 * @module
 */
import {
  maxKeyBytes,
  maxPageKeys,
  maxQueryBytes,
  maxQueryConditions,
  maxQueryFields,
  maxQueryRanges,
} from "../limits.ts";
import { countValues, isObject, parseJson } from "../state/collections/index_keys.ts";
import type { Operator, Plan } from "../state/query/plan.ts";
import { recordsKey } from "./collections.ts";
import { integerProblem, ShapeError, type TextLimits, textProblem } from "../../raft/common/encoding/fields.ts";
import type { Fields } from "../../raft/common/encoding/shape.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** Reads a page of the records that a plan selects, or counts them. The answer is "found", "noIndex" or "unfinished". */
export interface FindQuery {
  readonly kind: "find";
  /** `NAME/`. */
  readonly key: string;
  /** See {@link formatPlan}. */
  readonly plan: string;
  /**
   * For a live query. Records expire only by the time of the log, as a watch sees it, and never by a node's clock. A page
   * that ends at its size also has the next record, without which any change might let that one fit.
   */
  readonly atLogTime: boolean;
  /**
   * After "unfinished", the query is repeated as a long poll, in the stage "long", or "longStale" for a stale read. A
   * long poll in the stage "cancel" ends the one with the same key and id.
   */
  readonly stage: typeof stages[number];
  /** A random number; 0 in the first stage. */
  readonly id: number;
}

const stages = ["first", "long", "longStale", "cancel"] as const;
const idLimits = { name: "id", min: 0, max: Number.MAX_SAFE_INTEGER };
const planText: TextLimits = { name: "the query as JSON", min: 0, max: maxQueryBytes };

/** Returns a plan as JSON. Equal plans have the same text. */
export function formatPlan({ index, prefixes, from, to, where, select, reverse, after, limit }: Plan): string {
  const conditions = where.map(({ path, operator, values }) =>
    `{"path":${JSON.stringify(path)},"operator":"${operator}","values":[${values.map(formatValue)}]}`
  );
  const rest = JSON.stringify({ index, prefixes, from, to, select, reverse, after, limit });
  return `${rest.slice(0, -1)},"where":[${conditions}]}`;
}

/** `JSON.stringify` would turn an infinite bound into null. */
function formatValue(value: unknown): string {
  if (value === Infinity) return "1e999";
  return value === -Infinity ? "-1e999" : JSON.stringify(value);
}

const isText = (value: unknown): value is string => typeof value === "string";
const isBound = (value: unknown): value is string => isText(value) && value.length <= 2 * maxKeyBytes;
const isScalar = (value: unknown): boolean => value === null || typeof value !== "object";
const isListOf = (list: unknown, isItem: (item: unknown) => boolean): list is unknown[] =>
  Array.isArray(list) && list.every(isItem);

const isAnyList = (): boolean => true;
const isOne = (values: readonly unknown[]): boolean => values.length === 1;

/** Whether an operator takes these values. */
const takes: Record<Operator, (values: readonly unknown[]) => boolean> = {
  in: isAnyList,
  notIn: isAnyList,
  lt: isOne,
  lte: isOne,
  gt: isOne,
  gte: isOne,
  startsWith: (values) => isOne(values) && isText(values[0]),
  hasEvery: isAnyList,
};

function isCondition(it: unknown): boolean {
  if (!isObject(it) || !isText(it.path) || !isText(it.operator) || !Object.hasOwn(takes, it.operator)) return false;
  return isListOf(it.values, isScalar) && takes[it.operator as Operator](it.values);
}

/** Whether all are whole values, equally many, and no more than the index has fields. */
function arePrefixes(prefixes: unknown, index: unknown): boolean {
  const spec = index === "" ? [false] : parseJson(isText(index) ? index : null);
  if (!Array.isArray(spec) || !isListOf(prefixes, isBound)) return false;
  const counts = new Set(
    (prefixes as string[]).map((it) => it === "" || it.endsWith("#") ? countValues(it) : NaN),
  );
  return counts.size <= 1 && counts.values().every((count) => count < spec.length);
}

function isSpec(index: unknown): boolean {
  const spec = parseJson(isText(index) ? index : null);
  return Array.isArray(spec) && typeof spec[0] === "boolean" && spec.slice(1).every(isText);
}

const checks: Record<keyof Plan, (value: unknown, plan: Record<string, unknown>) => boolean> = {
  index: (index) => index === "" || isSpec(index),
  prefixes: (prefixes, { index }) => arePrefixes(prefixes, index),
  from: isBound,
  to: (to) => to === null || isBound(to),
  where: (where) => isListOf(where, isCondition),
  select: (select) => select === null || isListOf(select, isText),
  reverse: (reverse) => typeof reverse === "boolean",
  after: (after) => after === null || isBound(after),
  limit: (limit) => integerProblem(limit as number, { name: "limit", min: 0, max: maxPageKeys }) === null,
};

/** Returns which limit on a query's size a plan exceeds, or null. */
export function planSizeProblem(plan: Plan, text: string = formatPlan(plan)): string | null {
  const { prefixes, where, select } = plan;
  if (prefixes.length > maxQueryRanges) {
    return `equals selects ${prefixes.length} ranges; use at most ${maxQueryRanges}`;
  }
  if (where.length > maxQueryConditions) {
    return `where has ${where.length} conditions; use at most ${maxQueryConditions}`;
  }
  if (select !== null && select.length > maxQueryFields) {
    return `select has ${select.length} fields; use at most ${maxQueryFields}`;
  }
  return textProblem(text, planText);
}

/** The fields of a query are visited several times in a row, and then it is answered. */
let lastParsed: { readonly text: string; readonly plan: Plan } | undefined;

/** Throws a `ShapeError` unless the text is a plan. No part is ignored, since a later release may have added it. */
export function parsePlan(text: string): Plan {
  if (text === lastParsed?.text) return lastParsed.plan;
  const parsed = parseJson(text);
  if (!isObject(parsed)) throw new ShapeError("the plan is no JSON object; see kv/protocol.ts");
  const wrong = Object.keys(parsed).find((name) => !Object.hasOwn(checks, name)) ??
    Object.entries(checks).find(([name, check]) => !check(parsed[name], parsed))?.[0];
  if (wrong !== undefined) {
    throw new ShapeError(`the plan's ${quote(wrong)} is unknown or malformed; see kv/protocol.ts`);
  }
  const plan = parsed as unknown as Plan;
  const problem = planSizeProblem(plan, text);
  if (problem !== null) throw new ShapeError(problem);
  lastParsed = { text, plan };
  return plan;
}

/** Visits the fields of a {@link FindQuery}. */
export function findFields(io: Fields, it: FindQuery): FindQuery {
  const key = recordsKey(io, it.key);
  const plan = io.text(it.plan, planText);
  // It is undefined while the fields are only counted.
  if (plan !== undefined) parsePlan(plan);
  const atLogTime = io.boolean(it.atLogTime, "atLogTime");
  const stage = io.choice(it.stage, stages, "stage");
  return { kind: "find", key, plan, atLogTime, stage, id: io.integer(it.id, idLimits) };
}
