/**
 * Assertions that stay on in production: a node with a broken invariant must stop before it harms other nodes.
 *
 * @module
 */

/** Thrown when an invariant is broken. This always indicates a bug, never bad input, and it stops the node. */
export class InvariantError extends Error {
  /** The class name, for logs. */
  override readonly name = "InvariantError";
}

/**
 * Throws {@link InvariantError} unless `condition` holds. In checks that run for every log entry, pass `message` as a
 * function, because formatting the message costs more than the check.
 */
export function invariant(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(`Invariant broken: ${typeof message === "string" ? message : message()}`);
}

/** Always throws. Use it in the default case of an exhaustive switch, which the compiler proves unreachable. */
export function unreachable(value: never): never {
  throw new InvariantError(`Invariant broken: unexpected value ${JSON.stringify(value)}`);
}
