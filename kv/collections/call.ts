/**
 * The one time limit and signal of a call, which bound all its requests and waits.
 *
 * @module
 */
import { type CallOptions, ClerkError, type KeyCalls } from "../client/mod.ts";
import { checkedTimeout } from "../client/options.ts";
import { within } from "../../raft/common/async/waiting.ts";

/** A call in progress. */
export interface Call {
  readonly clerk: KeyCalls;
  /** Returns the options of the next request. Throws if the time has ended, or the signal is aborted. */
  limits(): CallOptions;
  /** Waits for `work`, which goes on if the wait ends first. `timeoutReason` then completes the error's message. */
  wait<Result>(work: Promise<Result>, timeoutReason: string): Promise<Result>;
}

/** Returns a function that gives each Clerk a map. Its handles share that: an app may make one for each request. */
export function mapsByClerk<Item>(): (clerk: KeyCalls) => Map<string, Item> {
  const maps = new WeakMap<KeyCalls, Map<string, Item>>();
  return (clerk) => {
    if (!maps.has(clerk)) maps.set(clerk, new Map());
    return maps.get(clerk) as Map<string, Item>;
  };
}

/** Without `timeoutMs`, the Clerk's timeout applies: to the whole call, or if it `isLong`, to each request. */
export function startCall(clerk: KeyCalls, { timeoutMs, signal }: CallOptions, isLong = false): Call {
  const requestMs = checkedTimeout(timeoutMs ?? clerk["defaultTimeoutMs"]);
  const endMs = clerk.clock.monotonicMs() + (isLong ? timeoutMs ?? Infinity : requestMs);
  const remainingMs = (): number => Math.ceil(endMs - clerk.clock.monotonicMs());
  const errorOf = (timeoutReason: string): ClerkError =>
    signal?.aborted
      ? new ClerkError("aborted", "Cannot finish the call: its signal was aborted", { cause: signal.reason })
      : new ClerkError("timeout", `Cannot finish the call in time: ${timeoutReason}`);
  return {
    clerk,
    limits() {
      const leftMs = Math.min(remainingMs(), requestMs);
      if (leftMs <= 0 || signal?.aborted) throw errorOf("raise timeoutMs");
      return { timeoutMs: leftMs, signal };
    },
    async wait(work, timeoutReason) {
      const ended = await within(clerk.clock, remainingMs(), work.then((result) => ({ result })), signal);
      if (ended === null) throw errorOf(timeoutReason);
      return ended.result;
    },
  };
}
