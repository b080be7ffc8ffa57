/**
 * The Clerk that an instance gives to its collections. It stalls before requests, so that other instances get between
 * any two of them. Its pages are short, so that a backfill takes many steps. It enters transactions into the history.
 *
 * @module
 */
import type { JobWrites, KeyCalls } from "../../../kv/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { History } from "./history.ts";

const pageSize = 4;

/** Durations in milliseconds. */
const timeoutMs = 3_000;
const maxStallsMs = [0, 0, 0, 10, 10, 30, 30, 100, 100, 600];

/** Returns a stand-in with the calls that collections use. */
export function slowClerk(clerk: KeyCalls, history: History, random: SeededRandom): KeyCalls {
  const stall = (): Promise<void> => sleep(clerk.clock, random.between(0, random.pick(maxStallsMs)));
  const standIn: Partial<KeyCalls> = {
    getWithVersion: (key, options) => stall().then(() => clerk.getWithVersion(key, options)),
    getMany: (keys, options) => stall().then(() => clerk.getMany(keys, options)),
    range: (options) => stall().then(() => clerk.range({ limit: pageSize, ...options })),
    count: (options) => stall().then(() => clerk.count(options)),
    list: (options) => stall().then(() => clerk.list(options)),
    deletePrefix: (prefix, options) => stall().then(() => clerk.deletePrefix(prefix, options)),
    transaction: (writes, options) =>
      stall().then(() => history.send(writes as JobWrites, (all) => clerk.transaction(all, options))),
  };
  const { clock, lifetime } = clerk;
  return { ...standIn, clock, lifetime, random: clerk.random, defaultTimeoutMs: timeoutMs } as unknown as KeyCalls;
}
