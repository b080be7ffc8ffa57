/**
 * Paces the calls of a `ShardController` that poll the groups, and reports what they wait for.
 *
 * @module
 */
import type { CallOptions } from "../../client/options.ts";
import { closedError } from "../../client/lifetime.ts";
import { pause, type SharedDeadline, type WaitingClient } from "../../client/shared_time.ts";
import type { GroupWait } from "../reports.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import type { SettleOptions } from "./controller_options.ts";

/** Interval between two polls, in milliseconds. */
export const settlePollMs = 50;

/** Interval between two calls of `onWaiting`, in milliseconds. */
const noticeMs = 1_000;

/**
 * Sleeps between two polls. `pollMs` is how long one poll takes. Returns true if no time is left for another poll.
 * Rejects if the client is closed.
 */
export async function sleepBetweenPolls(
  { timeoutMs, sinceMs, signal }: SharedDeadline<CallOptions>,
  client: WaitingClient,
  pollMs = 0,
): Promise<boolean> {
  const remainingMs = sinceMs + timeoutMs - client.clock.monotonicMs();
  const isLate = remainingMs <= settlePollMs + pollMs;
  await pause(client, isLate ? Math.max(0, remainingMs) : settlePollMs, signal);
  if (client.lifetime.hasEnded) throw closedError("wait for the groups");
  return isLate || signal?.aborted === true;
}

/** Returns a function that calls `onWaiting` at most once every {@link noticeMs}. */
export function notifierOf({ onWaiting }: SettleOptions, clock: Clock): (waits: readonly GroupWait[]) => void {
  let noticedMs = clock.monotonicMs();
  return (waits) => {
    if (clock.monotonicMs() < noticedMs + noticeMs) return;
    noticedMs = clock.monotonicMs();
    onWaiting?.(waits);
  };
}
