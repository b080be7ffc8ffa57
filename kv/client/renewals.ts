/**
 * Lets renewals of locks and leases overtake the same client's other calls.
 *
 * A renewal can get stuck behind megabytes of writes or replies: in the client's queue, and in the buffers of its
 * connection. So a renewal that is not answered promptly is also sent on a spare connection, which carries nothing else,
 * and the first answer counts. Executing a renewal twice is harmless. A client whose renewals are prompt never opens the
 * spare connection.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import { anyOf, type CallOptions } from "./options.ts";
import type { Operation } from "../operations/mod.ts";
import type { Clock } from "../../raft/ports/clock.ts";

/** A renewal is repeated after this many milliseconds, or after a quarter of its timeout if that is shorter. */
const maxDelayMs = 250;

/** Whether an operation only extends a lease. */
export function isRenewal({ kind }: Operation): boolean {
  return kind === "renewLock" || kind === "renewLockWaiter" || kind === "keepLeaseAlive";
}

/** Sends a renewal on one connection. */
type Send<Result> = (options: CallOptions) => Promise<Result>;

/** Calls `usual`, and also `spare` if the answer is late. Resolves with the first answer; rejects if there is none. */
export async function sendRenewal<Result>(
  clock: Clock,
  options: CallOptions,
  usual: Send<Result>,
  spare: Send<Result>,
): Promise<Result> {
  const answered = new AbortController();
  const { timeoutMs = Infinity, sinceMs = clock.monotonicMs() } = options;
  const limits = { ...options, sinceMs, signal: anyOf(answered.signal, options.signal) };
  const { promise, resolve, reject } = Promise.withResolvers<Result>();
  let inFlight = 0;
  let failure: unknown;
  const start = (send: Send<Result>): void => {
    inFlight++;
    send(limits).then(resolve, (error) => {
      // If either request may have been executed, the outcome is unknown.
      if (failure === undefined || error instanceof ClerkError && error.code === "unknown") failure = error;
      if (--inFlight === 0) reject(failure);
    });
  };
  start(usual);
  const timer = clock.after(Math.min(maxDelayMs, timeoutMs / 4), () => start(spare));
  try {
    return await promise;
  } finally {
    timer.cancel();
    if (inFlight > 1) answered.abort();
  }
}
