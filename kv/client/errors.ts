/**
 * The errors of a Clerk's calls.
 *
 * @module
 */
import type { Outcome, WriteFailure } from "../state/store.ts";
import { type Operation, operationText } from "../operations/mod.ts";
import { isQuery, type KvQuery, queryText } from "../operations/queries.ts";
import type { CallError } from "../../raft/service/client/call_error.ts";
import { replacedMessage } from "../../raft/service/client/cluster_scope.ts";

/** Why a call failed, for programs. */
export type ClerkErrorCode =
  /** The call timed out: a read was not answered, a write was not executed and never will be. */
  | "timeout"
  /** The call's signal was aborted: a write was not executed and never will be. */
  | "aborted"
  /** The Clerk was closed: a write was not executed and never will be. */
  | "closed"
  /** The call timed out because the leader's disk is full: a write was not executed and never will be. */
  | "diskFull"
  /** The write may have been executed, or may be executed later. Repeating it may execute it twice. */
  | "unknown"
  /** The key holds a value of another type: bytes instead of text, text instead of bytes, or text that is not JSON. */
  | "wrongType"
  /** Not done: the value would exceed 1 MiB. */
  | "valueTooLarge"
  /** Not done: the store is full. */
  | "storeFull"
  /** Not done: the value to increment is not a whole number in decimal digits. */
  | "notANumber"
  /** Not done: the number would exceed plus or minus 2^48. */
  | "outOfRange"
  /** Not done and never sent: the keys of a transaction belong to different shards. */
  | "crossShard"
  /** A watch cannot go on: all servers have forgotten the next changes. See {@link CompactedError}. */
  | "compacted"
  /** All servers have as many waiting watches as they allow. */
  | "tooManyWatches"
  /** Not done: the lease does not exist or has ended. */
  | "unknownLease"
  /** Not done: the lease has 10,000 keys already. */
  | "leaseFull"
  /** A held lease has ended without having been released. */
  | "leaseLost"
  /** A held lock was lost without having been released. */
  | "lockLost"
  /** Not done: the Clerk's token does not allow it, or the cluster requires a token and the Clerk has none. */
  | "forbidden"
  /** Not done: the key, the value or an option is invalid. */
  | "invalid";

/** The failure of a Clerk's call. Only code "unknown" leaves open whether a write was executed. */
export class ClerkError extends Error {
  /** The class name, for logs. */
  override readonly name = "ClerkError";
  /** Why the call failed. */
  readonly code: ClerkErrorCode;

  /** Made by the Clerk. */
  constructor(code: ClerkErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A watch cannot go on, because all servers have forgotten the next changes, or the cluster was replaced by another one. */
export class CompactedError extends ClerkError {
  /** The first log index from which a server still has all changes. */
  readonly firstIndex: number;

  /** Made by the Clerk. */
  constructor(index: number, firstIndex: number, isReplaced = false) {
    const reason = isReplaced ? replacedMessage : "the servers have forgotten those changes";
    super(
      "compacted",
      `Cannot watch from index ${index}: ${reason}; watch from ${firstIndex} or later, or ask for a snapshot`,
    );
    this.firstIndex = firstIndex;
  }
}

/** Explains each {@link WriteFailure}. */
const failureTexts: Readonly<Record<WriteFailure, string>> = {
  wrongType: "the key's value is of the other type, text or bytes",
  valueTooLarge: "the value would exceed 1 MiB",
  storeFull: "the store is full; delete keys first (balsa sizes shows which prefixes are large)",
  notANumber: "its value is not a whole number in decimal digits",
  outOfRange: "the number would exceed plus or minus 281474976710656",
  unknownLease: "the lease does not exist or has ended",
  leaseFull: "the lease has 10000 keys already",
};

/** Returns the error for an operation that the store could not do. */
export function operationError(failure: Exclude<Outcome, number>, operation: Operation): ClerkError {
  const attempt = `Cannot ${operationText(operation)}`;
  switch (failure.kind) {
    case "failed":
      return new ClerkError(failure.reason, `${attempt}: ${failureTexts[failure.reason]}`);
    case "operationFailed": {
      const { position, reason } = failure;
      return new ClerkError(reason, `${attempt}: operation ${position}: ${failureTexts[reason]}`);
    }
    default:
      return new ClerkError(
        "invalid",
        `${attempt}: the server answered ${failure.kind}, which is no answer to this operation`,
      );
  }
}

/** Translates a {@link CallError} for the Clerk's caller. */
export function callFailure({ outcome, reason, message, cause }: CallError, item: unknown): ClerkError {
  const options = cause === undefined ? {} : { cause };
  const call = item as Operation | KvQuery;
  const text = isQuery(call) ? queryText(call) : operationText(call);
  if (outcome === "notDone") {
    const code = reason === "expired" ? "timeout" : reason === "tooManyWaiting" ? "tooManyWatches" : reason;
    return new ClerkError(code, `Cannot ${text}: ${message}`, options);
  }
  return new ClerkError(
    "unknown",
    `Cannot tell whether the call to ${text} was executed: ${message}; read it to find out`,
    options,
  );
}
