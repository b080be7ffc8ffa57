/**
 * The statistics of a store that depend on the node and on the time. `raft/common/monitoring/state_metrics.ts` describes them.
 *
 * @module
 */
import type { ReadableState } from "../operations/query.ts";

const counts = ["watches", "locks", "lockWaiters", "leases", "ttlKeys", "overdueItems"] as const;

/** What a node holds for its clients, and how far its cleanup is behind. */
export type KvActivity = Readonly<Record<typeof counts[number] | "overdueMs", number>>;

/** Returns the activity of a store or shard at which `watches` watches are waiting. */
export function activityOf(state: ReadableState, watches: number): KvActivity {
  const { locks, leases, expiries, table, nowMs, ttlNowMs } = state;
  const { holders, waiters, expired } = locks.counts(nowMs);
  const expiredLeases = leases.countExpired(nowMs);
  const expiredKeys = expiries.countExpired(ttlNowMs) + table.countExpired(ttlNowMs);
  const keysMs = ttlNowMs - Math.min(expiries.nextExpiryMs(ttlNowMs), table.nextExpiryMs);
  return {
    watches,
    locks: holders,
    lockWaiters: waiters,
    leases: leases.size - expiredLeases,
    ttlKeys: expiries.size,
    overdueItems: expired + expiredLeases + expiredKeys,
    overdueMs: Math.max(0, keysMs, nowMs - Math.min(leases.nextExpiryMs(nowMs), locks.nextExpiryMs(nowMs))),
  };
}

/** Returns the activity of a group's shards together. */
export function totalActivity(shards: readonly KvActivity[]): KvActivity {
  const sums = counts.map((name) => [name, shards.reduce((sum, shard) => sum + shard[name], 0)]);
  return { ...Object.fromEntries(sums), overdueMs: Math.max(0, ...shards.map(({ overdueMs }) => overdueMs)) };
}
