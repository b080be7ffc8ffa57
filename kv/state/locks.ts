/**
 * The lock table: the holder of each lock, and when its lease expires.
 *
 * A lock is held under a fencing token: the sequence number of the command that acquired it. Tokens therefore increase
 * across all locks, and a resource that remembers the largest token it has seen can reject all former holders.
 *
 * The table is a deterministic function of the log. A lock is released when its lease expires in cluster time, which
 * advances only with log entries. An attempt to acquire a lock is a log entry too, so waiting clients advance the time
 * themselves. Expired locks stay in the table until the next sweep removes them, but commands and queries do not see
 * them.
 *
 * @module
 */
import { maxLocks } from "../limits.ts";
import type { NumericOutcome } from "./store.ts";
import { OrderedMap, type OrderedMapView } from "../../raft/collections/ordered_map.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";

const thresholds = defineThresholds("kvLocks", {
  /**
   * The next sweep runs when the table size reaches `2 * size + sweepSlack`, where `size` is the size after the last
   * sweep.
   */
  sweepSlack: { normal: 64, tiny: 1 },
});

/** Settings of a {@link LockTable}; only tests change the defaults. */
export interface LockTableOptions {
  /** See `kv/limits.ts`. */
  readonly maxLocks?: number;
}

/** A held lock. Immutable, so that snapshots may share it. */
export interface LockEntry {
  /** The name of the lock. */
  readonly name: string;
  /** The fencing token: the sequence number of the command that acquired the lock. */
  readonly token: number;
  /** The lease duration, in milliseconds of cluster time. */
  readonly leaseMs: number;
  /** The cluster time at which the lock expires, in milliseconds. */
  readonly expiresAtMs: number;
}

const notHeld: NumericOutcome = { kind: "lockNotHeld" };
const full: NumericOutcome = { kind: "failed", reason: "storeFull" };

/** The locks that are held. */
export class LockTable {
  readonly #maxLocks: number;
  readonly #locks = new OrderedMap<LockEntry>();
  /** The table size that triggers the next sweep, which removes expired locks. */
  #sweepAt = thresholds.sweepSlack;
  /** No lease in the table expires before this cluster time. */
  #firstExpiryMs = Infinity;

  constructor(options: LockTableOptions = {}) {
    this.#maxLocks = options.maxLocks ?? maxLocks;
  }

  /** Number of locks, including expired ones. */
  get size(): number {
    return this.#locks.size;
  }

  /** Returns the lock if it is held at this cluster time. */
  held(name: string, nowMs: number): LockEntry | null {
    const lock = this.#locks.get(name);
    return lock !== undefined && nowMs < lock.expiresAtMs ? lock : null;
  }

  /** Acquires the lock if it is free. `token` must be greater than all earlier tokens. */
  acquire(name: string, leaseMs: number, token: number, nowMs: number): NumericOutcome {
    const holder = this.held(name, nowMs);
    if (holder !== null) return { kind: "lockHeld", remainingMs: holder.expiresAtMs - nowMs };
    const isSweepDue = this.#locks.size >= Math.min(this.#sweepAt, this.#maxLocks);
    if (isSweepDue && nowMs >= this.#firstExpiryMs) this.#sweep(nowMs);
    if (this.#locks.size >= this.#maxLocks) return full;
    this.load({ name, token, leaseMs, expiresAtMs: nowMs + leaseMs });
    return token;
  }

  /** Renews the lease if the lock is held under this token. */
  renew(name: string, token: number, nowMs: number): NumericOutcome {
    const lock = this.held(name, nowMs);
    if (lock?.token !== token) return notHeld;
    this.#locks.set(name, { ...lock, expiresAtMs: nowMs + lock.leaseMs });
    return 0;
  }

  /** Releases the lock if it is held under this token. */
  release(name: string, token: number, nowMs: number): NumericOutcome {
    if (this.held(name, nowMs)?.token !== token) return notHeld;
    this.#locks.delete(name);
    return 0;
  }

  /** Moves every expiry time `byMs` later, because cluster time has jumped by that much. */
  postpone(byMs: number): void {
    for (const [name, lock] of [...this.#locks.range()]) {
      this.#locks.set(name, { ...lock, expiresAtMs: lock.expiresAtMs + byMs });
    }
    this.#firstExpiryMs += byMs;
  }

  /** Returns an immutable view of the locks held at this cluster time, ordered by name. Creating the view is O(1). */
  freeze(nowMs: number): Iterable<LockEntry> {
    const view = this.#locks.snapshotView();
    return { [Symbol.iterator]: () => heldIn(view, nowMs) };
  }

  /** Adds a lock from a snapshot. */
  load(lock: LockEntry): void {
    this.#locks.set(lock.name, lock);
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, lock.expiresAtMs);
  }

  #sweep(nowMs: number): void {
    const expired: string[] = [];
    this.#firstExpiryMs = Infinity;
    for (const [name, { expiresAtMs }] of this.#locks.range()) {
      if (nowMs >= expiresAtMs) expired.push(name);
      else this.#firstExpiryMs = Math.min(this.#firstExpiryMs, expiresAtMs);
    }
    for (const name of expired) this.#locks.delete(name);
    this.#sweepAt = 2 * this.#locks.size + thresholds.sweepSlack;
  }
}

function* heldIn(view: OrderedMapView<LockEntry>, nowMs: number): IterableIterator<LockEntry> {
  for (const [, lock] of view.range()) {
    if (nowMs < lock.expiresAtMs) yield lock;
  }
}
