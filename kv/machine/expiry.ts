/**
 * Decides which commands a leader proposes to remove expired keys, leases and locks, and how many at a time. The steps
 * of index builds are proposed in the same way: one that is due counts as expired since time 0.
 *
 * @module
 */
import type { Operation } from "../operations/mod.ts";
import { sweptLocksPerCommand } from "../operations/leases.ts";
import type { KvState } from "../operations/operation.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvExpiry", {
  /**
   * Maximum number of keys that one command expires, and the minimum budget of a batch. It takes a few milliseconds.
   */
  keys: { normal: 500, tiny: 1 },
  /** The rate at which a backlog is worked off without any writers, however far apart the nodes are. */
  itemsPerMs: { normal: 50, tiny: 1 },
});

/**
 * A batch that took longer than this, in milliseconds, was probably stalled, and does not enlarge the next one further.
 */
const maxBatchMs = 200;

/** Bounds the time for which a batch delays clients, and the work of preparing it. */
const maxBudget = 100_000;

/** What happened during a batch that has left a backlog. */
export interface PreviousBatch {
  /** The number of items that clients gave an expiry time; see {@link addedCountOf}. */
  readonly added: number;
  /** The time until the next batch, in milliseconds. */
  readonly tookMs: number;
}

/**
 * How many more items a leader may expire in the batch of commands that it is preparing. Each table has a budget of its
 * own, so that a backlog in one does not starve the others. The shards of a group share the budgets.
 *
 * A batch that follows a backlog removes twice as many items as clients have added since the previous one. So the
 * backlog shrinks at any rate of writes; the writers wait behind the batch in the log.
 */
export class ExpiryBudget {
  readonly #size: number;
  readonly #used = new Map<keyof KvState, number>();

  constructor({ added, tookMs }: PreviousBatch = { added: 0, tookMs: 0 }) {
    const extra = 2 * added + thresholds.itemsPerMs * Math.min(tookMs, maxBatchMs);
    this.#size = Math.min(maxBudget, thresholds.keys + Math.floor(extra));
  }

  /** Returns how many of the `wanted` items fit into a table's budget, and subtracts them from it. */
  take(table: keyof KvState, wanted: number): number {
    const used = this.#used.get(table) ?? 0;
    const taken = Math.min(wanted, this.#size - used);
    this.#used.set(table, used + taken);
    return taken;
  }
}

/** Whether any table of {@link nextExpiryMsOf} has an item. This is cheap enough to ask after each command. */
export function canExpire({ store, expiries, leases, locks, table, idempotency }: KvState): boolean {
  if (expiries.size + leases.size + locks.size + table.size > 0) return true;
  return idempotency.nextSweepMs !== Infinity || store.collections.nextDue() !== null;
}

/** Returns a lower bound on the cluster time at which the next lease, lock or key expires, or Infinity. */
export function nextExpiryMsOf({ store, expiries, leases, locks, table, idempotency }: KvState, nowMs: number): number {
  if (store.collections.nextDue() !== null) return 0;
  return Math.min(
    expiries.nextExpiryMs(nowMs),
    leases.nextExpiryMs(nowMs),
    locks.nextExpiryMs(nowMs),
    table.nextExpiryMs,
    idempotency.nextSweepMs,
  );
}

/**
 * Returns a count that grows with each item that clients give an expiry time. The keys of `Deno.openKv` are left out,
 * because each write to that table deletes as many expired keys as it can add.
 */
export function addedCountOf({ expiries, leases, locks }: KvState): number {
  return expiries.addedCount + leases.addedCount + locks.addedCount;
}

/**
 * Returns the operations that remove what has expired by `nowMs`, as far as the budget allows. If nothing has expired,
 * returns `expireLeases`, which records the time and which every cluster version supports.
 */
export function expiryOperationsOf(state: KvState, nowMs: number, budget: ExpiryBudget): Operation[] {
  if (nextExpiryMsOf(state, nowMs) > nowMs) return [{ kind: "expireLeases" }];
  const { expiries, leases, locks, table } = state;
  const lockCount = budget.take("locks", locks.counts(nowMs).expired);
  const operations = locks.grantable(nowMs).take(lockCount).map((name): Operation => ({ kind: "grantLock", name }))
    .toArray();
  let leaseBatches = 0;
  for (const { cost } of leases.expiredBatches(nowMs)) {
    if (budget.take("leases", cost) === 0) break;
    leaseBatches++;
  }
  const sweeps = Math.ceil((lockCount - operations.length) / sweptLocksPerCommand);
  const tableBatches = Math.ceil(budget.take("table", table.countExpired(nowMs)) / table.expiryBatch);
  for (let left = Math.max(leaseBatches, sweeps, tableBatches); left > 0; left--) {
    operations.push({ kind: "expireLeases" });
  }
  for (let left = budget.take("expiries", expiries.countExpired(nowMs)); left > 0; left -= thresholds.keys) {
    operations.push({ kind: "expireKeys", limit: Math.min(left, thresholds.keys) });
  }
  // Writes with an idempotency key remove expired records themselves, so one command is enough for the rest.
  const limit = state.idempotency.nextSweepMs <= nowMs ? budget.take("idempotency", thresholds.keys) : 0;
  if (limit > 0) operations.push({ kind: "expireIdempotencyKeys", limit });
  // A step takes the whole budget, so that the shards of a group build one at a time.
  const due = state.store.collections.nextDue();
  if (due !== null && budget.take("store", Infinity) > 0) operations.push({ kind: "buildIndexes", key: `${due}/` });
  return operations;
}
