/**
 * Converts values to and from JSON, for `putJson` and `getJson`.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import type { ReadResult } from "../state/store.ts";
import { warnAbout } from "../../raft/common/arguments.ts";
import { describeType } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/**
 * Serializes `value` as JSON. `key` is only used in error messages. Throws a {@link ClerkError} if JSON cannot
 * represent the value.
 */
export function toJson(key: string, value: unknown): string {
  const attempt = `Cannot put ${typeof key === "string" ? `${quote(key)} ` : ""}as JSON`;
  // A replacer for JSON.stringify: `this` is the object or array that contains `part`.
  function checked(this: unknown, name: string, part: unknown): unknown {
    const problem = problemOf(part, Array.isArray(this));
    if (problem !== null) {
      throw new ClerkError("invalid", `${attempt}: ${describePart(name)} is ${problem}, which JSON cannot represent`);
    }
    if (isPromise(part)) throw new ClerkError("invalid", `${attempt}: ${describePart(name)} is a Promise; await it`);
    warnIfEmptied(name, part);
    return part;
  }
  let text: string | undefined;
  try {
    text = JSON.stringify(value, checked);
  } catch (error) {
    if (error instanceof ClerkError) throw error;
    const [reason] = String(error).split("\n");
    throw new ClerkError("invalid", `${attempt}: ${reason}`, { cause: error });
  }
  if (text !== undefined) return text;
  throw new ClerkError("invalid", `${attempt}: the value is undefined; use delete to remove the key`);
}

/**
 * Serializes a web session. Unlike {@link toJson}, it accepts NaN, functions and Maps, as other session stores do. Like
 * `JSON.stringify`, it throws a TypeError.
 */
export function sessionToJson(session: object): string {
  return JSON.stringify(session, (name: string, part: unknown): unknown => {
    if (isPromise(part)) throw new TypeError(`Cannot save a session: ${describePart(name)} is a Promise; await it`);
    warnIfEmptied(name, part);
    return part;
  });
}

function describePart(name: string): string {
  return name === "" ? "the value" : quote(name);
}

/** Also recognizes the promises of other realms, and the lazy queries of database libraries. */
function isPromise(part: unknown): boolean {
  return typeof part === "object" && part !== null && "then" in part && typeof part.then === "function";
}

/** Warns once for each type whose contents JSON drops. It is no error, because a program may never read that part. */
function warnIfEmptied(name: string, part: unknown): void {
  if (typeof part !== "object" || part === null || Array.isArray(part)) return;
  const type = emptiedType(part);
  if (type === null) return;
  warnAbout(
    `JSON of ${type}`,
    `${describePart(name)} is an instance of ${type}, whose contents are lost when it is stored as JSON; ` +
      "convert it to a plain object, an array or a string",
  );
}

/** Returns the type of an object that keeps its contents outside its enumerable properties, or else null. */
function emptiedType(part: object): string | null {
  const tag = Object.prototype.toString.call(part).slice("[object ".length, -1);
  const type: string = tag === "Object" ? Object.getPrototypeOf(part)?.constructor?.name || tag : tag;
  if (["Object", "Number", "String", "Boolean"].includes(type)) return null;
  const keys = Object.keys(part);
  const isEmptied = type === "Error" ? !keys.includes("message") : keys.length === 0;
  return isEmptied ? type : null;
}

/**
 * If `JSON.stringify` would omit, reject or alter `part`, returns a description of `part` for an error message.
 * Otherwise returns null. An undefined property is allowed.
 */
function problemOf(part: unknown, isInArray: boolean): string | null {
  switch (typeof part) {
    case "bigint":
    case "function":
    case "symbol":
      return describeType(part);
    case "number":
      return Number.isFinite(part) ? null : String(part);
    case "undefined":
      return isInArray ? "undefined" : null;
    default:
      return part instanceof Map || part instanceof Set ? `a ${part.constructor.name}` : null;
  }
}

/**
 * Parses a key's value as JSON. Returns null if the key is missing. Throws a {@link ClerkError} if the value is not
 * JSON.
 */
export function fromJson<Type>(key: string, { value, version }: ReadResult): Type | null {
  if (version === 0) return null;
  const attempt = `Cannot get ${quote(key)} as JSON`;
  if (typeof value !== "string") throw new ClerkError("wrongType", `${attempt}: it holds bytes; use getBytes`);
  try {
    return JSON.parse(value);
  } catch (error) {
    throw new ClerkError("wrongType", `${attempt}: it holds text that is not JSON; use get`, { cause: error });
  }
}
