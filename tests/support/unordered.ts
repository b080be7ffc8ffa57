/**
 * Lets one key stand for many in a test of flow control, so that the store stays small.
 *
 * @module
 */
import { coreOf } from "../../kv/client/core.ts";
import type { Clerk } from "../../kv/mod.ts";

/** Makes a Clerk send its calls on one key as if each had a key of its own. */
export function unordered(clerk: Clerk): Clerk {
  // The Clerk of an earlier release has no core, and may keep no order.
  (coreOf(clerk) ?? clerk).order?.disable();
  return clerk;
}
