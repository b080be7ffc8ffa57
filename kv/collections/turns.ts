/**
 * Lets one Clerk's writers of a record take turns, so that they do not defeat each other. Turns only save attempts: the
 * comparisons still decide which one commits.
 *
 * @module
 */
import { type Call, mapsByClerk } from "./call.ts";

/** For each busy key, the functions that wake its waiting calls, in order. Null until one waits, which is rare. */
const waitersOf = mapsByClerk<Set<() => void> | null>();

const busyReason = "too many calls write one record; spread them over more, or raise timeoutMs";

/** Returns null if the turn begins at once. Unless the wait fails, the caller must call {@link endTurn}. */
export function takeTurn(call: Call, key: string): Promise<void> | null {
  const all = waitersOf(call.clerk);
  if (!all.has(key)) {
    all.set(key, null);
    return null;
  }
  const waiters = all.get(key) ?? new Set();
  all.set(key, waiters);
  const { promise, resolve } = Promise.withResolvers<void>();
  waiters.add(resolve);
  return call.wait(promise, busyReason).catch((error) => {
    // The turn may have come at the same moment.
    if (!waiters.delete(resolve)) endTurn(call, key);
    throw error;
  });
}

export function endTurn({ clerk }: Call, key: string): void {
  const all = waitersOf(clerk);
  const waiters = all.get(key);
  const wake = waiters?.values().next().value;
  if (wake === undefined) return void all.delete(key);
  waiters?.delete(wake);
  wake();
}
