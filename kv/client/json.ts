/**
 * Converts values to and from JSON, for `putJson` and `getJson`.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import type { ReadResult } from "../state/store.ts";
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
    if (problem === null) return part;
    const what = name === "" ? "the value" : quote(name);
    throw new ClerkError("invalid", `${attempt}: ${what} is ${problem}, which JSON cannot represent`);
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
