/**
 * Handles the errors that calls may have under the scenario's faults. Any other error fails the run.
 *
 * @module
 */
import { ClerkError, type ClerkErrorCode } from "../../../kv/client/errors.ts";

/** The codes of a call that has run out of time. */
export const lateCodes: readonly ClerkErrorCode[] = ["timeout", "overloaded", "unknown"];

/** Resolves to a call's result, or to its error code if that is one of `codes`. */
export async function tolerating<Result>(
  codes: readonly ClerkErrorCode[],
  call: Promise<Result>,
): Promise<Result | ClerkErrorCode> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof ClerkError && codes.includes(error.code)) return error.code;
    throw error;
  }
}

/** Makes an idempotent write. The outcome of the first after a recovery may be unknown, as its session is lost. */
export async function acrossRecovery(write: () => Promise<unknown>): Promise<void> {
  if (await tolerating(["unknown"], write()) === "unknown") await write();
}
