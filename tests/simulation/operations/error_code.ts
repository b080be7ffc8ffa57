/**
 * Maps the errors of a Clerk, of a protocol client and of `fetchView` to a common set of codes.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import { CallError } from "../../../raft/rsm/service/client/contracts/call_error.ts";
import { FetchError } from "../../../raft/rsm/service/client/view_fetch.ts";

/**
 * Returns the code of a client's error; rethrows any other error. "overloaded" counts as "timeout", because it is a
 * timeout that was foreseen.
 */
export function codeOf(error: unknown): string {
  const code = exactCodeOf(error);
  return code === "overloaded" ? "timeout" : code;
}

function exactCodeOf(error: unknown): string {
  if (error instanceof ClerkError) return error.code;
  if (error instanceof CallError) return error.outcome === "unknown" ? "unknown" : error.reason;
  if (error instanceof FetchError) return error.isForbidden ? "forbidden" : "timeout";
  throw error;
}
