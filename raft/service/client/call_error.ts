/**
 * The error of a failed call, and the reasons why a call can fail.
 *
 * @module
 */

/** Why a call has failed. */
export type CallErrorReason =
  /** No answer arrived in time. */
  | "timeout"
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
  /** The client's session has expired: it was idle for too long, or the cluster was replaced. */
  | "expired"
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

  /** Creates the error. */
  constructor(outcome: CallError["outcome"], reason: CallErrorReason, message: string, options?: ErrorOptions) {
    super(message, options);
    this.outcome = outcome;
    this.reason = reason;
  }
}
