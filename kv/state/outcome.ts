/**
 * The outcome of an operation: a number, results or a failure. It is sent to the client, and cached in the client's
 * session to deduplicate retries.
 *
 * @module
 */
import type { CallOutcome, writeFailures } from "./results.ts";

/** Why a write to one key failed. */
export type WriteFailure = typeof writeFailures[number];

/** Why an operation failed. A failed operation changes nothing. */
export type OperationFailure =
  /** The write failed. */
  | { readonly kind: "failed"; readonly reason: WriteFailure }
  /** The transaction's write at this zero-based position failed. */
  | { readonly kind: "operationFailed"; readonly position: number; readonly reason: WriteFailure }
  /** The key has a different version than expected. `version` is its actual version, at least 1. */
  | { readonly kind: "versionMismatch"; readonly version: number }
  /** The operation requires a key that does not exist. */
  | { readonly kind: "noKey" }
  /** The lock is already held. Unless it is renewed, it expires after `remainingMs` (at least 1) of cluster time. */
  | { readonly kind: "lockHeld"; readonly remainingMs: number }
  /** The lock is not held under this fencing token, or the waiter is no longer in its queue. */
  | { readonly kind: "lockNotHeld" }
  /** A check of an atomic write for `Deno.openKv` did not hold. */
  | { readonly kind: "checkFailed" }
  /**
   * The store rejected a new lock waiter, or an atomic write for `Deno.openKv`. The message is passed to the calling
   * program, unless it is one of `collections/refusals.ts`.
   */
  | { readonly kind: "refused"; readonly message: string };

/** A number if the operation succeeded, otherwise a failure. Each operation documents what its number means. */
export type NumericOutcome = number | OperationFailure;

/** The outcome of any operation. */
export type Outcome = NumericOutcome | CallOutcome;
