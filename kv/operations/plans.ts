/**
 * The query that filters, merges and projects the records of a collection, and the text of its plan.
 * `kv/state/query/` executes it.
 *
 * @module
 */
import { maxKeyBytes, maxPageKeys, maxQueryBytes, maxQueryConditions, maxQueryRanges } from "../limits.ts";
import { isObject, parseJson } from "../state/collections/index_keys.ts";
import type { Operator, Plan } from "../state/query/plan.ts";
import { recordsKey } from "./collections.ts";
import { integerProblem, ShapeError, textProblem } from "../../raft/common/encoding/fields.ts";
import type { Fields, ListLimits, Shape } from "../../raft/common/encoding/shape.ts";

/** Reads a page of the records that a plan selects, or counts them. The answer is "found" or "noIndex". */
export interface FindQuery {
  readonly kind: "find";
  /** `NAME/`. */
  readonly key: string;
  readonly plan: Plan;
}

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
    (prefixes as string[]).map((it) => it === "" || it.endsWith("#") ? it.split("#").length : NaN),
  );
  return counts.size <= 1 && counts.values().every((count) => count <= spec.length);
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
  const { prefixes, where } = plan;
  if (prefixes.length > maxQueryRanges) {
    return `equals selects ${prefixes.length} ranges; use at most ${maxQueryRanges}`;
  }
  if (where.length > maxQueryConditions) {
    return `where has ${where.length} conditions; use at most ${maxQueryConditions}`;
  }
  return textProblem(text, { name: "the query as JSON", min: 0, max: maxQueryBytes });
}

function checkSize(plan: Plan, text: string): void {
  const problem = planSizeProblem(plan, text);
  if (problem !== null) throw new ShapeError(problem);
}

/** A node never ignores a part of a plan, which a later release may have added. */
function parsePlan(text: string): Plan {
  const plan = parseJson(text);
  if (!isObject(plan)) throw new ShapeError("the plan is no JSON object; see kv/protocol.ts");
  const wrong = Object.keys(plan).find((name) => !Object.hasOwn(checks, name)) ??
    Object.entries(checks).find(([name, check]) => !check(plan[name], plan))?.[0];
  if (wrong === undefined) return plan as unknown as Plan;
  throw new ShapeError(`the plan's ${JSON.stringify(wrong.slice(0, 40))} is unknown or malformed; see kv/protocol.ts`);
}

const planShape: Shape<Plan> = {
  write(to, plan) {
    const text = formatPlan(plan);
    checkSize(plan, text);
    to.text(text);
  },
  read(from) {
    const text = from.text();
    const plan = parsePlan(text);
    checkSize(plan, text);
    return plan;
  },
};

const onePlan: ListLimits = { name: "the list of plans", item: "plan", max: 1 };

/** Visits the fields of a {@link FindQuery}. */
export function findFields(io: Fields, it: FindQuery): FindQuery {
  const key = recordsKey(io, it.key);
  const plans = io.list([it.plan], planShape, onePlan);
  if (plans.length === 0) throw new ShapeError("the list of plans is empty; give one");
  return { kind: "find", key, plan: plans[0] as Plan };
}
