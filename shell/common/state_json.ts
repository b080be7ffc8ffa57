/**
 * `replicate()` replicates an object, called the state. This module looks up a path such as `users.ann` in the state,
 * and formats the value at that path as JSON.
 *
 * @module
 */
import { encodeHex } from "jsr:@std/encoding@^1.0.0/hex";
import { ReplicatedMap } from "../../mod.ts";
import { CommandFailed, UsageError } from "./failure.ts";

/** One step of a path. */
export interface PathStep {
  /** The keys to try, in order. For example, `.7` may mean the string key "7" or, in a map, the number key 7. */
  readonly keys: readonly (string | number)[];
  /** The path up to and including this step, for messages. */
  readonly path: string;
}

/** Parses a path such as `users.ann`, `todos[0]` or `hosts["a.b"]`. "" and "." select the whole state. */
export function readPath(text: string): PathStep[] {
  const steps: PathStep[] = [];
  const pattern = /(?:^\.?|\.)([^.[\]]+)|\.?\[(-?\d+(?:\.\d+)?|"(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*")\]/uy;
  while (text !== "." && pattern.lastIndex < text.length) {
    const match = pattern.exec(text);
    if (match === null) {
      throw new UsageError(
        `Cannot read the path ${JSON.stringify(text)}: write it like users.ann, todos[0] or hosts["example.com"]`,
      );
    }
    const [, name = "", index] = match;
    const keys = index?.startsWith('"')
      ? [String(JSON.parse(index))]
      : index !== undefined
      ? [Number(index), index]
      : [name, .../^(?:0|-?[1-9]\d*)$/.test(name) ? [Number(name)] : []];
    steps.push({ keys, path: text.slice(0, pattern.lastIndex) });
  }
  return steps;
}

/** Returns the part of `state` that a path selects. Throws if there is none. */
export function valueAt(state: unknown, steps: readonly PathStep[]): unknown {
  return steps.reduce((value: unknown, { keys, path }) => {
    for (const key of keys) {
      if (isMap(value)) {
        if (value.has(key)) return value.get(key);
      } else if (typeof value === "object" && value !== null && Object.hasOwn(value, key)) {
        return Reflect.get(value, key);
      }
    }
    throw new CommandFailed(`The state has nothing at ${path}`);
  }, state);
}

/** Yields indented JSON line by line, so that a map of millions of entries never becomes one string. */
export function* jsonLines(value: unknown, indent = "", before = "", after = ""): Generator<string> {
  const members = membersOf(value);
  if (members === null) return yield indent + before + scalarJson(value) + after;
  const { open, close, size, items } = members;
  if (size === 0) return yield indent + before + open + close + after;
  yield indent + before + open;
  let left = size;
  for (const [label, item] of items) {
    const comma = --left > 0 ? "," : "";
    if (isMap(value)) yield `${indent}  ${compactJson(item)}${comma}`;
    else yield* jsonLines(item, `${indent}  `, label, comma);
  }
  yield indent + close + after;
}

/** Returns JSON on one line. */
export function compactJson(value: unknown): string {
  const members = membersOf(value);
  if (members === null) return scalarJson(value);
  const items = Array.from(members.items, ([label, item]) => label + compactJson(item));
  return members.open + items.join(", ") + members.close;
}

/** The contents of a JSON object or array. A label is `"name": `, or "" in an array. */
interface Members {
  readonly open: string;
  readonly close: string;
  readonly size: number;
  readonly items: Iterable<readonly [label: string, item: unknown]>;
}

/** Returns null for a scalar. A map becomes an array of `[key, value]` pairs, because its keys need not be strings. */
function membersOf(value: unknown): Members | null {
  if (typeof value !== "object" || value === null || value instanceof Date || value instanceof Uint8Array) return null;
  if (Array.isArray(value) || value instanceof Set || isMap(value)) {
    return { open: "[", close: "]", size: Array.isArray(value) ? value.length : value.size, items: unlabelled(value) };
  }
  const items = Object.entries(value).map(([name, item]) => [`${scalarJson(name)}: `, item] as const);
  return { open: "{", close: "}", size: items.length, items };
}

function* unlabelled(items: Iterable<unknown>): Generator<readonly [string, unknown]> {
  for (const item of items) yield ["", item];
}

function isMap(value: unknown): value is Map<unknown, unknown> | ReplicatedMap<string | number, unknown> {
  return value instanceof Map || value instanceof ReplicatedMap;
}

function scalarJson(value: unknown): string {
  if (value instanceof Uint8Array) return `"${encodeHex(value)}"`;
  // `JSON.stringify` would print NaN as null, which would hide the application bug that stored the NaN.
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return `"${value}"`;
  // `JSON.stringify` does not escape DEL and the C1 control characters. Escape them, because a terminal may act on
  // them.
  return JSON.stringify(value ?? null).replace(/\p{Cc}/gu, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}
