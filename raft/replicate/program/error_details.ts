/**
 * Carries the name, the stack and the plain properties of a command's error to the caller.
 *
 * - Encoding the details never throws, whatever value the command threw. It calls none of the error's getters except
 *   `name` and `stack`.
 * - The details have a bounded size. A property is left out if it is not plain data or exceeds the size limit. The
 *   other properties are still sent.
 * - The caller always gets an instance of a built-in error class. The name in the details never selects any other
 *   class.
 *
 * @module
 */
import { truncate, truncatedMessageOf } from "../../common/encoding/truncate.ts";
import { decodeOrdinary, decodePlain, encodePlain } from "../state/codec.ts";

/** Limits for an error and its causes: the size of all their properties in bytes, and the length of the chain. */
const maxPropertiesBytes = 16 * 1024;
const maxChain = 4;
/** Maximum length of a name, and of a message or a stack, in characters. */
const maxNameLength = 200;
const maxTextLength = 4000;

const builtIn = [TypeError, RangeError, ReferenceError, SyntaxError, URIError, EvalError];

/**
 * Bun adds these hidden properties to every error. It also adds `line` and `column`, but those are sent: they stay hidden
 * when a command assigns its own values.
 */
const positionKeys = new Set(["sourceURL", "originalLine", "originalColumn"]);

/** One error of a chain of causes. The value of each property is encoded. */
type Link = readonly [name: string, message: string, stack: string, properties: Map<string, Uint8Array>];

/** The error that a command threw, as its caller sees it. */
export type ThrownError = Error & Readonly<Record<string, unknown>>;

/**
 * Encodes a thrown object and its causes. Returns undefined if `thrown` is not an object. Call it before the command is
 * undone, because a property of the error may refer to a part of the state.
 */
export function detailsOf(thrown: unknown): Uint8Array | undefined {
  const chain: Link[] = [];
  let freeBytes = maxPropertiesBytes;
  try {
    for (let error = thrown; typeof error === "object" && error !== null && chain.length < maxChain;) {
      const properties = new Map<string, Uint8Array>();
      const { name = "Error" } = error as Partial<Error>;
      const message = truncatedMessageOf(error, maxTextLength) ?? "";
      chain.push([truncate(String(name), maxNameLength), message, stackOf(error), properties]);
      let cause: unknown;
      for (const key of Object.getOwnPropertyNames(error)) {
        if (key === "name" || key === "stack") continue;
        if (key === "message" && error instanceof Error) continue;
        if (isEnginePosition(error, key)) continue;
        const value: unknown = Object.getOwnPropertyDescriptor(error, key)?.value;
        if (key === "cause" && value instanceof Error) cause = value;
        const bytes = value === undefined ? null : encodeIfPlain(value);
        const size = bytes === null ? Infinity : bytes.length + 3 * key.length + 8;
        if (bytes === null || size > freeBytes) continue;
        freeBytes -= size;
        properties.set(key, bytes);
      }
      error = cause;
    }
  } catch {
    // A getter or a proxy has thrown. The chain so far is still useful.
  }
  return chain.length === 0 ? undefined : encodePlain(chain, "error") as Uint8Array;
}

function isEnginePosition(error: object, key: string): boolean {
  return positionKeys.has(key) && !Object.prototype.propertyIsEnumerable.call(error, key);
}

function encodeIfPlain(value: unknown): Uint8Array | null {
  try {
    return encodePlain(value, "error") as Uint8Array;
  } catch {
    return null;
  }
}

/** Returns an error's stack, or "". Omits Balsa's own frames below the command, because they are always the same. */
export function stackOf(error: object): string {
  try {
    const { stack } = error as Partial<Error>;
    if (typeof stack !== "string") return "";
    const below = stack.search(/\n +at .*speculative_object\.[jt]s/);
    const own = below < 0 ? stack : stack.slice(0, below);
    // Truncate the message separately, so that a long message leaves space for the frames.
    const frames = Math.max(0, own.search(/\n +at /));
    return truncate(truncate(own.slice(0, frames), maxTextLength / 4) + own.slice(frames), maxTextLength);
  } catch {
    return "";
  }
}

/** Rebuilds the error that {@link detailsOf} has encoded; undefined if the bytes are something else. */
export function errorFrom(details: Uint8Array): ThrownError | undefined {
  try {
    let cause: Error | undefined;
    for (const [name, message, stack, properties] of (decodePlain(details) as Link[]).toReversed()) {
      const error: Error = new (builtIn.find((type) => type.name === name) ?? Error)(message, cause && { cause });
      define(error, "name", name, false);
      define(error, "stack", stack || `${name}: ${message}`, false);
      for (const [key, bytes] of properties) define(error, key, decodeOrdinary(bytes), true);
      cause = error;
    }
    return cause as ThrownError | undefined;
  } catch {
    return undefined;
  }
}

/** Sets a property. A plain assignment would replace the prototype if the key is `__proto__`. */
function define(error: Error, key: string, value: unknown, enumerable: boolean): void {
  Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
}
