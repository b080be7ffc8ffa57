/**
 * Converts values to and from JSON, for all calls and steps with `Json` in their name.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import { queueOfKey } from "./queue/layout.ts";
import type { ReadResult } from "../state/store.ts";
import type { Value } from "../values.ts";
import { warnAbout } from "../../raft/common/arguments.ts";
import { describeType } from "../../raft/common/encoding/fields.ts";
import { isDate } from "../../raft/common/encoding/realms.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/**
 * Serializes `value` as JSON. `key` is only used in error messages. Throws a {@link ClerkError} if JSON cannot
 * represent the value.
 */
export function toJson(key: string, value: unknown): string {
  return serialize(value, `Cannot put ${typeof key === "string" ? `${quote(key)} ` : ""}as JSON`);
}

/** Like {@link toJson}. Its errors begin with `attempt`. */
export function serialize(value: unknown, attempt: string): string {
  // A replacer for JSON.stringify: `this` is the object or array that contains `part`.
  function checked(this: object, name: string, part: unknown): unknown {
    const problem = problemOf(part, Array.isArray(this));
    if (problem !== null) {
      throw new ClerkError("invalid", `${attempt}: ${describePart(name)} is ${problem}, which JSON cannot represent`);
    }
    if (isPromise(part)) throw new ClerkError("invalid", `${attempt}: ${describePart(name)} is a Promise; await it`);
    warnIfLossy(name, beforeToJson(this, name, part));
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
    // No warning about a Buffer: middleware stores those in sessions, and restores them with `Buffer.from`.
    warnIfLossy(name, part);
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

/** Warns once for each type that JSON does not preserve. It is no error, because a program may never read that part. */
function warnIfLossy(name: string, part: unknown): void {
  if (typeof part !== "object") return;
  if (ArrayBuffer.isView(part)) {
    const type = part.constructor.name;
    warnAbout(
      `JSON of ${type}`,
      `${describePart(name)} is an instance of ${type}, which becomes a plain object when it is stored as JSON; ` +
        "convert it to an array or a base64 string",
    );
  } else if (isInvalidDate(part)) {
    const problem = "is an invalid Date, which becomes null when it is stored as JSON; give a valid one, or null";
    warnAbout("JSON of an invalid Date", `${describePart(name)} ${problem}`);
  } else warnIfEmptied(name, part);
}

function isInvalidDate(part: unknown): boolean {
  return isDate(part) && Number.isNaN(part.getTime());
}

/** A replacer sees the result of `toJSON`. Returns the Buffer or invalid Date behind `part`, or else `part`. */
function beforeToJson(holder: object, name: string, part: unknown): unknown {
  if (typeof part !== "object") return part;
  if (part !== null && !("data" in part)) return part;
  const original: unknown = Object.getOwnPropertyDescriptor(holder, name)?.value; // calls no getter again
  return ArrayBuffer.isView(original) || isInvalidDate(original) ? original : part;
}

/** Warns about an object whose contents JSON drops. */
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
  return parseJson<Type>(key, value, typeof value === "string" ? "use get" : "use getBytes");
}

/** Parses the value of an existing key. If it is not JSON, throws a {@link ClerkError} that ends with `advice`. */
export function parseJson<Type>(key: string, value: Value, advice: string): Type {
  if (typeof value !== "string") throw notJson(key, `it holds bytes; ${advice}`);
  try {
    return JSON.parse(value);
  } catch (error) {
    const queue = queueOfKey(key);
    const problem = queue === null
      ? `it holds text that is not JSON; ${advice}`
      : `it belongs to the queue ${
        quote(queue)
      }; keep queues and records under different prefixes, as in "queues/mails"`;
    throw notJson(key, problem, { cause: error });
  }
}

function notJson(key: string, problem: string, options?: ErrorOptions): ClerkError {
  return new ClerkError("wrongType", `Cannot get ${quote(key)} as JSON: ${problem}`, options);
}
