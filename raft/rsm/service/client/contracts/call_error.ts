/**
 * The error of a failed call, and the reasons why a call can fail.
 *
 * @module
 */
import { StorageError } from "../../../../common/ports/file_system.ts";
import { codeOf } from "../../../../common/ports/network.ts";
import { shareAcrossCopies } from "../../../../common/errors/errors.ts";

/** Why a call has failed. */
export type CallErrorReason =
  /** No answer arrived in time. */
  | "timeout"
  /** The cluster had too much work to answer in time. The outcome is always "notDone". */
  | "overloaded"
  /** The caller's signal was aborted. */
  | "aborted"
  /** The client was closed. */
  | "closed"
  /** The leader's disk stayed full until the call timed out. */
  | "diskFull"
  /** The command, the query or the answer is invalid; the message says what to correct. */
  | "invalid"
  /** The client has no access token, or its token does not allow the call. */
  | "forbidden"
  /** The client's session has expired: it was idle for too long, or the cluster lacked memory for its results. */
  | "expired"
  /** Another cluster has taken the place of the client's, and was not restored or recovered from it. */
  | "replaced"
  /** Every node has reached its limit of long-poll queries. */
  | "tooManyWaiting";

/** The error of a failed call. */
export class CallError extends Error {
  /** The class name, for logs. */
  override readonly name = "CallError";
  /**
   * "notDone": the command was not executed and never will be. "unknown": the command may have been executed, or may
   * still be executed later.
   */
  readonly outcome: "notDone" | "unknown";
  /** Why the call failed. */
  readonly reason: CallErrorReason;
  /** If the outcome of `TokensClient.add` is unknown, the string that it would have returned. Logging omits it. */
  declare readonly secret?: string;

  /** Creates the error. */
  constructor(outcome: CallError["outcome"], reason: CallErrorReason, message: string, options?: ErrorOptions) {
    super(message, options);
    this.outcome = outcome;
    this.reason = reason;
  }

  static {
    shareAcrossCopies(this, "CallError");
  }
}

/** Whether a call's failure may go away by itself, so that a stream should try again. */
export function isOutage(error: unknown): error is CallError {
  return error instanceof CallError && !["invalid", "forbidden", "closed", "replaced"].includes(error.reason);
}

/**
 * Rejects with the result of `createError`. Resolve a call's promise with this one, and the error's stack names the
 * functions that await the call. An error from the callback of a socket or timer would name none of them.
 */
export async function rejectInCaller(createError: () => unknown): Promise<never> {
  // V8 finds the callers along the chain of promises, which is linked after the first of these microtasks.
  await undefined;
  await undefined;
  throw createError();
}

/** Replaces an error's stack with the current one. */
export function withNewStack(error: unknown): unknown {
  if (error instanceof Error && Object.isExtensible(error)) Error.captureStackTrace?.(error, withNewStack);
  return error;
}

/** The message for the reason "closed". At the top of a module, `await using` closes a client before any request. */
export const closedMessage = "the client was closed, by close() or at the end of its `await using` block";

/**
 * Says why a server has stopped, as a part of a call's error message. That message may reach callers without a token,
 * so it omits the failure's own text, which can hold paths and data.
 */
export function stoppedMessage(failure: Error): string {
  const what = failure instanceof StorageError
    ? `of its storage (${codeOf(failure.cause) ?? failure.code})`
    : `(${failure.name})`;
  return `this server has stopped after a failure ${what}; its log has the details`;
}
