/**
 * The Clerk that an instance gives to its collections. It stalls before requests, so that other instances get between
 * any two of them.
 *
 * @module
 */
import { coreOf } from "../../../kv/client/core.ts";
import type { KeyCalls } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";

/** Durations in milliseconds. */
export const timeoutMs = 3_000;
const maxStallsMs = [0, 0, 0, 10, 10, 30, 30, 100, 100, 600];

/** `onCommit` is called when a transaction is sent. */
export function slowClerk(clerk: KeyCalls, random: SeededRandom, onCommit: () => void): KeyCalls {
  const slow = <Target extends object>(client: Target): Target =>
    new Proxy(client, {
      get(target, name) {
        const member = name === "defaultTimeoutMs" ? timeoutMs : Reflect.get(target, name);
        if (member === coreOf(clerk)) return slow(coreOf(clerk));
        if (typeof member !== "function") return member;
        if (name === "scan") return member.bind(target);
        return async (...args: unknown[]) => {
          await sleep(clerk.clock, random.between(0, random.pick(maxStallsMs)));
          if (name === "transaction") onCommit();
          return await member.apply(target, args);
        };
      },
    });
  return slow(clerk);
}
