/**
 * Lists of exceptions that cannot outlive their reasons.
 *
 * @module
 */
import { assertEquals } from "@std/assert";

/** Returns the violations that match no exception. Throws if an exception matches no violation. */
export function withoutExceptions(violations: readonly string[], exceptions: readonly RegExp[]): string[] {
  const obsolete = exceptions.filter((exception) => !violations.some((violation) => exception.test(violation)));
  assertEquals(obsolete, [], "These exceptions are no longer needed: remove them");
  return violations.filter((violation) => !exceptions.some((exception) => exception.test(violation)));
}
