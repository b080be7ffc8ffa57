/**
 * Races staggered connection attempts, as in Happy Eyeballs (RFC 8305), so that one unresponsive address does not use
 * up the whole timeout.
 *
 * @module
 */
import type { Clock, Timer } from "../ports/clock.ts";
import type { Socket } from "../ports/network.ts";
import { isError } from "../errors/errors.ts";

/** Delay before the next IP address of a host is tried, in milliseconds. RFC 8305 recommends this value. */
export const addressStaggerMs = 250;

/** Options of {@link race}. */
interface RaceOptions<Result> {
  /** The clock for `staggerMs`. */
  readonly clock: Clock;
  /** The next attempt starts after this many milliseconds, or as soon as an attempt has failed. */
  readonly staggerMs: number;
  /** Whether a running attempt is making progress. If so, the passing of `staggerMs` starts no further attempt. */
  readonly isAdvancing?: () => boolean;
  /** Aborts all attempts. */
  readonly signal: AbortSignal | undefined;
  /** Whether a result ends the race. */
  readonly wins: (result: Result) => boolean;
  /** Releases a result that arrives after the race has ended. */
  readonly discard: (result: Result) => void;
}

/**
 * Starts the attempts in order, without cancelling earlier ones. As soon as a result satisfies `wins`, aborts the other
 * attempts and returns an array with only that result. If no result wins, returns the results of all started attempts,
 * in order. There must be at least one attempt. An attempt must resolve promptly when its signal is aborted, and must
 * not reject.
 */
export function race<Result>(
  attempts: readonly ((signal: AbortSignal) => Promise<Result>)[],
  { clock, staggerMs, isAdvancing, signal, wins, discard }: RaceOptions<Result>,
): Promise<readonly Result[]> {
  const { promise, resolve, reject } = Promise.withResolvers<readonly Result[]>();
  const inFlight = new Set<AbortController>();
  const results: Result[] = [];
  let started = 0;
  let timer: Timer | null = null;
  let hasEnded = false;
  const abortAll = (reason: unknown): void => {
    timer?.cancel();
    for (const controller of inFlight) controller.abort(reason);
  };
  const onAbort = (): void => abortAll(signal?.reason);
  const end = (outcome: readonly Result[]): void => {
    hasEnded = true;
    signal?.removeEventListener("abort", onAbort);
    abortAll(new Error("another attempt was faster"));
    resolve(outcome);
  };
  const startNext = (): void => {
    timer?.cancel();
    const index = started++;
    const controller = new AbortController();
    inFlight.add(controller);
    if (signal?.aborted) onAbort();
    else if (started < attempts.length) timer = clock.after(staggerMs, () => isAdvancing?.() || startNext());
    attempts[index]?.(controller.signal).then((result) => {
      inFlight.delete(controller);
      if (hasEnded) return discard(result);
      if (wins(result)) return end([result]);
      results[index] = result;
      if (started < attempts.length && !signal?.aborted) startNext();
      else if (inFlight.size === 0) end(results);
    }).catch(reject);
  };
  signal?.addEventListener("abort", onAbort, { once: true });
  startNext();
  return promise;
}

/** Resolves to the socket, or to the error if connecting fails. An attempt in a {@link race} must not reject. */
export function socketOrError(connecting: Promise<Socket>): Promise<Socket | Error> {
  return connecting.catch((error) => isError(error) ? error : new Error(String(error)));
}

/** Closes a socket that was never started. Does nothing for an error. */
export function discardSocket(result: Socket | Error, reason = "the connection is no longer needed"): void {
  if (isError(result)) return;
  result.start({ data() {}, closed() {} });
  result.close(reason);
}
