import { inspect } from "node:util";

/** Thrown by every assertion. As in `@std/assert`, this class is distinct from the class in `node:assert`. */
export class AssertionError extends Error {
  /** `message` describes the expected and the actual value. */
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = "AssertionError";
  }
}

/** Returns the end of an error message: the caller's message, or a full stop. */
export function suffix(message: string | undefined): string {
  return message ? `: ${message}` : ".";
}

/** Formats a value for an error message. */
export function format(value: unknown): string {
  return inspect(value, { depth: 20, maxArrayLength: 200, sorted: true });
}
