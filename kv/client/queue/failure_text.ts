/**
 * Turns what a handler has thrown into the error that a failed job keeps.
 *
 * @module
 */
import { truncate, truncatedMessageOf } from "../../../raft/common/encoding/truncate.ts";
import { isError } from "../../../raft/common/errors/errors.ts";

/** How many characters a failed job keeps. */
const maxLength = 1_000;

/** Causes can form a cycle. */
const maxCauses = 8;

/** Returns the messages of `thrown` and its causes, as in "fetch failed: connect ECONNREFUSED". Never throws. */
export function failureText(thrown: unknown): string {
  let text = truncatedMessageOf(thrown, maxLength) ?? "an error without a message";
  let cause = causeOf(thrown);
  for (let count = 0; count < maxCauses && cause !== undefined; count++) {
    const message = truncatedMessageOf(cause, maxLength) ?? "";
    // Many errors repeat the message of their cause.
    if (!text.includes(message)) text = text === "" ? message : `${text}: ${message}`;
    cause = causeOf(cause);
  }
  return truncate(text, maxLength);
}

/** Returns undefined unless the cause is an error or a string. Others, such as a response, have no useful text. */
function causeOf(error: unknown): unknown {
  try {
    // For a host with several addresses, Node gives an AggregateError without a message.
    const cause = error instanceof AggregateError ? error.cause ?? error.errors[0] : Object(error).cause;
    return isError(cause) || typeof cause === "string" ? cause : undefined;
  } catch {
    return undefined;
  }
}
