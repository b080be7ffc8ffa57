/**
 * Advice for users who expect `users/*` to be a pattern, as it is in Redis.
 *
 * @module
 */
import type { Output } from "../common/output.ts";

/** Call this if `given` has matched no key. `command` is what to type before a prefix, such as `del --prefix`. */
export function noteWildcard(output: Output, command: string, given: string): void {
  if (!given.includes("*")) return;
  const [, prefix] = /^([^*]+)\*+$/.exec(given) ?? [];
  // For `a*b`, the prefix `a` would select more keys than were meant.
  const advice = prefix === undefined ? "" : `; to select by prefix: ${command} ${JSON.stringify(prefix)}`;
  output.note(`No key matches ${JSON.stringify(given)}, and * is not a wildcard${advice}`);
}
