/**
 * Lets one Clerk's writers of a record take turns, so that they do not defeat each other. Turns only save attempts: the
 * comparisons still decide which one commits.
 *
 * @module
 */
import { type Call, mapsByClerk } from "./call.ts";

/** For each busy key, the end of the last turn. */
const lastTurnsOf = mapsByClerk<Promise<unknown>>();

const busyReason = "too many calls write one record; spread them over more, or raise timeoutMs";

/** Waits for the earlier turns at a key. The caller's turn lasts until `ended` resolves, even if this wait fails. */
export async function awaitTurn(call: Call, key: string, ended: Promise<void>): Promise<void> {
  const turns = lastTurnsOf(call.clerk);
  const previous = turns.get(key);
  const turn: Promise<unknown> = Promise.all([previous, ended]).then(() =>
    turns.get(key) === turn && turns.delete(key)
  );
  turns.set(key, turn);
  if (previous !== undefined) await call.wait(previous, busyReason);
}
