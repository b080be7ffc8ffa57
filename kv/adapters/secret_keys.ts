/**
 * Keeps session ids and API keys out of errors. A Clerk's errors quote the key, and web frameworks log them.
 *
 * @module
 */
import { ClerkError, type ClerkErrorCode } from "../client/errors.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

const explanations: Readonly<Partial<Record<ClerkErrorCode, string>>> = {
  timeout: "the cluster did not answer in time; check it with balsa status",
  unknown: "the write was not confirmed, but may have been executed; check the cluster with balsa status",
  closed: "the client is closed; keep it and its node open until the web server has stopped",
  storeFull: "the store is full; delete keys first (balsa sizes shows which prefixes are large)",
  forbidden: "access was denied; give the client an access token that may write this prefix",
  invalid: "the call is invalid; check that the key has at most 4 KiB and the value 1 MiB, and the cluster's version",
};

/**
 * Awaits a call, and replaces its `ClerkError` by one with the same code that names only the prefix. None of the
 * original's text is kept, because a server's message or a cause may contain the key in any form.
 */
export async function hidingKey<Result>(attempt: string, prefix: string, call: Promise<Result>): Promise<Result> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof ClerkError)) throw error;
    const explanation = explanations[error.code] ?? `the call failed with "${error.code}"; see docs/errors.md`;
    throw new ClerkError(error.code, `Cannot ${attempt} under ${quote(prefix)}: ${explanation}`);
  }
}
