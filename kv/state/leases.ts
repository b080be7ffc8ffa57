/**
 * Leases that keys can be tied to. When a lease expires or is revoked, its keys are deleted.
 *
 * Everything here is a function of the log. A lease's id is the number of the command that granted it. A lease expires in
 * cluster time and cannot be renewed afterwards. Its keys are deleted by a command that the leader then proposes
 * (`expireLeases`, see `kv/server/leader_tasks.ts`). A command deletes at most `maxDeletedKeys` keys. A lease has no more than that,
 * so all its keys are deleted at once.
 *
 * A key is tied to at most one lease. Deleting the key unties it, and so does a put or putIfVersion without a lease; append
 * and increment do not.
 *
 * @module
 */
import { maxDeletedKeys, maxLeases } from "../limits.ts";
import { OrderedMap, type OrderedMapView } from "../../raft/collections/ordered_map.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";

const thresholds = defineThresholds("kvLeases", {
  /** Leases and keys that one command expires; only the first lease may exceed this. Replicated. */
  expiryBatch: { normal: maxDeletedKeys, tiny: 1 },
});

/** Settings of a {@link LeaseTable}; only tests change the defaults. */
export interface LeaseTableOptions {
  /** See limits. */
  readonly maxLeases?: number;
  /** Most keys of one lease, and most keys that one command deletes. */
  readonly maxKeysPerLease?: number;
}

/** A lease. */
export interface Lease {
  /** The number of the command that granted it. */
  readonly id: number;
  /** Its length, in milliseconds of cluster time. */
  readonly ttlMs: number;
  /** When it expires: it is alive while cluster time < expiresAtMs. */
  readonly expiresAtMs: number;
  /** Number of keys that are tied to it. */
  readonly keyCount: number;
}

class TimedLease implements Lease {
  readonly id: number;
  readonly ttlMs: number;
  expiresAtMs: number;
  readonly keys = new Set<string>();

  constructor(id: number, ttlMs: number, expiresAtMs: number) {
    this.id = id;
    this.ttlMs = ttlMs;
    this.expiresAtMs = expiresAtMs;
  }

  get keyCount(): number {
    return this.keys.size;
  }
}

/** An immutable view of a {@link LeaseTable}. */
export interface FrozenLeases {
  /** For each lease, by ascending id: id, ttlMs, expiresAtMs. */
  readonly numbers: Float64Array;
  /** The lease's id for each key that is tied to one. */
  readonly byKey: OrderedMapView<number>;
}

/** The leases, with the keys that are tied to each. */
export class LeaseTable {
  readonly #maxLeases: number;
  readonly #maxKeys: number;
  /** By ascending id, since ids only grow. */
  readonly #leases = new Map<number, TimedLease>();
  /** The lease's id for each key that is tied to one. */
  readonly #byKey = new OrderedMap<number>();
  /** No lease expires before this cluster time; a lower bound. */
  #firstExpiryMs = Infinity;

  constructor(options: LeaseTableOptions = {}) {
    this.#maxLeases = options.maxLeases ?? maxLeases;
    this.#maxKeys = options.maxKeysPerLease ?? maxDeletedKeys;
  }

  /** Number of leases, including expired ones whose keys are not deleted yet. */
  get size(): number {
    return this.#leases.size;
  }

  /** Number of keys that are tied to a lease. */
  get keyCount(): number {
    return this.#byKey.size;
  }

  /** Returns the lease if it is alive at this cluster time. */
  alive(id: number, nowMs: number): Lease | null {
    return this.#alive(id, nowMs);
  }

  /** Yields the leases that are alive at this cluster time and have an id > `after`, by ascending id. */
  *list(after: number, nowMs: number): IterableIterator<Lease> {
    for (const lease of this.#leases.values()) {
      if (lease.id > after && nowMs < lease.expiresAtMs) yield lease;
    }
  }

  /** Grants a lease; returns false if there are too many. `id` must be greater than all before. */
  grant(id: number, ttlMs: number, nowMs: number): boolean {
    if (this.#leases.size >= this.#maxLeases) return false;
    this.load(id, ttlMs, nowMs + ttlMs);
    return true;
  }

  /** Renews the lease; returns false if it is not alive. */
  keepAlive(id: number, nowMs: number): boolean {
    const lease = this.#alive(id, nowMs);
    if (lease === null) return false;
    lease.expiresAtMs = nowMs + lease.ttlMs;
    return true;
  }

  /** Returns whether a key can be tied to the lease, or why not. */
  checkTie(id: number, key: string, nowMs: number): "ok" | "unknownLease" | "leaseFull" {
    const lease = this.#alive(id, nowMs);
    if (lease === null) return "unknownLease";
    return lease.keys.size < this.#maxKeys || lease.keys.has(key) ? "ok" : "leaseFull";
  }

  /** Returns the id of the lease that a key is tied to; 0 for none. */
  leaseOf(key: string): number {
    return this.#byKey.size === 0 ? 0 : this.#byKey.get(key) ?? 0;
  }

  /** Ties a key to a lease instead of the one it was tied to; id 0 only unties it. */
  tie(key: string, id: number): void {
    const before = this.leaseOf(key);
    if (before === id) return;
    if (before !== 0) this.#leases.get(before)?.keys.delete(key);
    const lease = this.#leases.get(id);
    if (lease === undefined) this.#byKey.delete(key);
    else {
      lease.keys.add(key);
      this.#byKey.set(key, id);
    }
  }

  /** Removes a lease and returns its keys, in order; null if it is not alive. */
  revoke(id: number, nowMs: number): readonly string[] | null {
    const lease = this.#alive(id, nowMs);
    return lease === null ? null : this.#remove(lease);
  }

  /**
   * Removes expired leases, the earliest first, and returns their keys, each lease's in order. Stops before the leases and
   * keys exceed what one command deletes.
   */
  expire(nowMs: number): readonly string[] {
    if (nowMs < this.#firstExpiryMs) return [];
    const expired = [...this.#leases.values()].filter(({ expiresAtMs }) => nowMs >= expiresAtMs);
    expired.sort((a, b) => a.expiresAtMs - b.expiresAtMs || a.id - b.id);
    const keys: string[] = [];
    let cost = 0;
    for (const lease of expired) {
      cost += lease.keys.size + 1;
      if (lease !== expired[0] && cost > Math.min(this.#maxKeys, thresholds.expiryBatch)) break;
      keys.push(...this.#remove(lease));
    }
    return keys;
  }

  /** Returns a cluster time before which no lease expires; Infinity if there is no lease. */
  nextExpiryMs(nowMs: number): number {
    if (nowMs >= this.#firstExpiryMs) {
      this.#firstExpiryMs = Infinity;
      for (const { expiresAtMs } of this.#leases.values()) {
        this.#firstExpiryMs = Math.min(this.#firstExpiryMs, expiresAtMs);
      }
    }
    return this.#firstExpiryMs;
  }

  /** Returns an immutable view. Takes a few milliseconds for 100,000 leases, independent of their keys. */
  freeze(): FrozenLeases {
    const numbers = new Float64Array(3 * this.#leases.size);
    let at = 0;
    for (const { id, ttlMs, expiresAtMs } of this.#leases.values()) {
      numbers[at++] = id;
      numbers[at++] = ttlMs;
      numbers[at++] = expiresAtMs;
    }
    return { numbers, byKey: this.#byKey.snapshotView() };
  }

  /** Adds a lease from a snapshot. `id` must be greater than all before. */
  load(id: number, ttlMs: number, expiresAtMs: number): void {
    this.#leases.set(id, new TimedLease(id, ttlMs, expiresAtMs));
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, expiresAtMs);
  }

  /** Returns whether the table has a lease with this id, alive or expired. */
  has(id: number): boolean {
    return this.#leases.has(id);
  }

  #alive(id: number, nowMs: number): TimedLease | null {
    const lease = this.#leases.get(id);
    return lease !== undefined && nowMs < lease.expiresAtMs ? lease : null;
  }

  #remove(lease: TimedLease): readonly string[] {
    this.#leases.delete(lease.id);
    // Sorted, since the order of insertion may differ between replicas after a restore.
    const keys = [...lease.keys].sort((a, b) => a < b ? -1 : 1);
    for (const key of keys) this.#byKey.delete(key);
    return keys;
  }
}
