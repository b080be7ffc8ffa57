/**
 * Names the outcomes of commands, so that tests can compare them as plain values.
 *
 * @module
 */
import { NotDoneError, UnknownOutcomeError } from "../../../../raft/node/pending/errors.ts";

/** Resolves with "done", "notDone REASON" or "unknown REASON". */
export async function outcomeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return "done";
  } catch (error) {
    if (error instanceof NotDoneError) return `notDone ${error.reason}`;
    if (error instanceof UnknownOutcomeError) return `unknown ${error.reason}`;
    throw error;
  }
}

/** Returns `count` distinct commands. */
export function numbered(count: number, prefix = ""): string[] {
  return Array.from({ length: count }, (_, number) => `${prefix}${number}`);
}
