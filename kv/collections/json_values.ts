/**
 * Reads and compares the parts of records, which may come from a program or its schema.
 *
 * @module
 */
import { isRecord } from "../../raft/common/arguments.ts";
import { isObjectPrototype } from "../../raft/common/encoding/realms.ts";

export type Members = Record<string, unknown>;

/** A copy of an instance would lose its `toJSON`, which may add private fields or hide public ones. */
export const plain = (value: unknown): unknown =>
  isRecord(value) && typeof value.toJSON === "function" ? value.toJSON() : value;

export const own = (holder: unknown, name: string): unknown =>
  Object.hasOwn(Object(holder), name) ? (holder as Members)[name] : undefined;

/** Whether two values have the same JSON, in any order of their fields. */
export const isSame = (a: unknown, b: unknown): boolean => isEqual(a, b) || sortedJson(a) === sortedJson(b);

/** Whether two values are the same plain data. That needs no conversion. */
export function isEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a)) return Array.isArray(b) && a.length === b.length && a.every((item, at) => isEqual(item, b[at]));
  if (!isPlainObject(a) || !isPlainObject(b)) return false;
  const names = Object.keys(a);
  return names.length === Object.keys(b).length &&
    names.every((name) => Object.hasOwn(b, name) && isEqual(a[name], b[name]));
}

const isPlainObject = (value: unknown): value is Members => isRecord(value) && classOf(value) === null;

export const sortedJson = (value: unknown): string =>
  JSON.stringify(
    value,
    (_, part) => isRecord(part) ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => a < b ? -1 : 1)) : part,
  );

/** Returns the class of an instance, such as "Date"; null for all that `JSON.parse` can return. */
export function classOf(value: unknown): string | null {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return null;
  const prototype: object | null = Object.getPrototypeOf(value);
  return prototype === null || isObjectPrototype(prototype) ? null : prototype.constructor?.name || "a class";
}

/** Returns the first instance of a class within a value, or null. */
export function findInstance(value: unknown): { readonly path: string[]; readonly type: string } | null {
  if (typeof value !== "object" || value === null) return null;
  const type = classOf(value);
  if (type !== null) return { path: [], type };
  for (const name in value) {
    const found = findInstance((value as Members)[name]);
    if (found !== null) return { ...found, path: [name, ...found.path] };
  }
  return null;
}
