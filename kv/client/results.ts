/**
 * Converts what the store returns (an *outcome* for a write, an *answer* for a query) to the results of a Clerk's
 * calls.
 *
 * @module
 */
import { ClerkError, operationError } from "./errors.ts";
import type { AcquireResult, Page, PutIfVersionResult } from "./options.ts";
import type { TransactionResult } from "../state/results.ts";
import type { Outcome, ReadResult } from "../state/store.ts";
import type { KvAnswer, RangeEntry } from "../operations/answers.ts";
import { type Operation, operationText } from "../operations/mod.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/**
 * Converts an operation's outcome to the caller's result, or throws. `isRepeated` is true if the operation was resent
 * without a session. Nothing deduplicates such a retry, so an earlier attempt may also have been executed.
 */
export type ToResult<Result> = (outcome: Outcome, operation: Operation, isRepeated: boolean) => Result;

/** Checks the outcome of a write that returns nothing, and throws if the write failed. */
export function done(outcome: Outcome, operation: Operation): void {
  if (typeof outcome !== "number") throw operationError(outcome, operation);
}

/** Converts the outcome of a write that returns a number. */
export function numberOf(outcome: Outcome, operation: Operation): number {
  if (typeof outcome === "number") return outcome;
  throw operationError(outcome, operation);
}

/** Converts the outcome of a `txn`. */
export function transactionResult(outcome: Outcome, operation: Operation): TransactionResult {
  if (typeof outcome === "number") {
    throw new ClerkError("invalid", `Cannot ${operationText(operation)}: the server returned a number, not results`);
  }
  if (outcome.kind !== "results") throw operationError(outcome, operation);
  return { succeeded: outcome.succeeded, results: outcome.results };
}

/** Converts the outcome of a write that returns 1 for true and 0 for false. */
export function isOne(outcome: Outcome, operation: Operation): boolean {
  return numberOf(outcome, operation) === 1;
}

/** Returns whether the key existed, given the outcome of a write that needs an existing key. */
export function keyExisted(outcome: Outcome, operation: Operation): boolean {
  return typeof outcome === "object" && outcome.kind === "noKey" ? false : numberOf(outcome, operation) > 0;
}

/** Returns whether the caller still held the lock, given the outcome of a renewal or release. */
export function isHeld(outcome: Outcome, operation: Operation): boolean {
  return typeof outcome === "object" && outcome.kind === "lockNotHeld" ? false : numberOf(outcome, operation) === 0;
}

/** Converts the outcome of an attempt to acquire a lock. */
export function acquireResult(outcome: Outcome, operation: Operation): AcquireResult {
  return typeof outcome === "object" && outcome.kind === "lockHeld"
    ? { kind: "held", remainingMs: outcome.remainingMs }
    : { kind: "acquired", token: numberOf(outcome, operation) };
}

/** Converts the outcome of a `putIfVersion`. */
export function putIfVersionResult(outcome: Outcome, operation: Operation, isRepeated: boolean): PutIfVersionResult {
  if (typeof outcome === "number") return { kind: "ok", version: outcome };
  if (outcome.kind !== "versionMismatch" && outcome.kind !== "noKey") throw operationError(outcome, operation);
  // If this was a retry, the first attempt may have succeeded and changed the key's version, which would also explain
  // the failure.
  return isRepeated ? { kind: "maybe" } : outcome;
}

/** Converts the answer to a `get` query. */
export function readResult(answer: KvAnswer): ReadResult {
  if (!("kind" in answer)) return answer;
  throw new ClerkError("invalid", `Cannot get the key: the server sent an unexpected answer of kind ${answer.kind}`);
}

/** Returns the value of a key as a string. Throws if the key holds bytes. */
export function textOf(key: string, { value }: ReadResult): string {
  if (typeof value === "string") return value;
  throw new ClerkError("wrongType", `Cannot get ${quote(key)} as text: it holds bytes; use getBytes`);
}

/** Converts the answer to a query for a page. */
export function pageOf(answer: KvAnswer): Page<RangeEntry> {
  const { entries, cursor, index } = expectAnswer("range", answer);
  return { entries, cursor, index };
}

/** Every answer except the answer to a `get` query, which has no `kind`. */
type TaggedAnswer = Extract<KvAnswer, { readonly kind: string }>;

/** Returns the answer if it is of this kind; throws a {@link ClerkError} otherwise. */
export function expectAnswer<Kind extends TaggedAnswer["kind"]>(
  kind: Kind,
  answer: KvAnswer,
): Extract<TaggedAnswer, { readonly kind: Kind }> {
  if ("kind" in answer && answer.kind === kind) return answer as Extract<TaggedAnswer, { readonly kind: Kind }>;
  throw new ClerkError(
    "invalid",
    `Cannot read the answer: expected an answer of kind ${kind}, but the server sent another kind`,
  );
}
