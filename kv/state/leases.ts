/**
 * Leases that keys can be attached to. When a lease expires or is revoked, its keys are deleted.
 *
 * The table is a deterministic function of the log. A lease's id is the sequence number of the command that granted it.
 * Expiry is measured in cluster time, the timestamp that log entries carry. Once a lease has expired, it cannot be
 * renewed, and the leader proposes `expireLeases` to delete its keys (see `kv/server/lease_expirer.ts`). One command
 * deletes at most `maxDeletedKeys` keys. A lease cannot have more keys than that, so all its keys are deleted
 * atomically.
 *
 * A key is attached to at most one lease. Deleting the key detaches it from its lease, and so does a `put` or
 * `putIfVersion` without a lease. `append` and `increment` leave the key attached. The leases are objects, and have an
 * allowance. Their keys are in packed maps, outside the heap.
 *
 * @module
 */
import { maxDeletedKeys, maxLeases } from "../limits.ts";
import { Deadlines, sortable } from "./deadlines.ts";
import { type ClusterSettings, fitsAllowance, leaseMemory } from "./memory.ts";
import { attachmentCharge, type Charge, ChargeTotal } from "./table_charges.ts";
import { integerCodec, keysOnlyCodec, lookupIn } from "./packed/codecs.ts";
import { packedMap } from "./packed/packed_map.ts";
import { defineThresholds } from "../../raft/common/hooks/thresholds.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

const thresholds = defineThresholds("kvLeases", {
  /**
   * Maximum number of leases and keys, counted together, that one command expires. The first expired lease is always
   * removed with all its keys, even if that exceeds the limit. This threshold affects replicated state.
   */
  expiryBatch: { normal: maxDeletedKeys, tiny: 1 },
});

/** Settings of a {@link LeaseTable}; only tests change the defaults. */
export interface LeaseTableOptions {
  /** See `kv/limits.ts`. */
  readonly maxLeases?: number;
  /** Maximum number of keys per lease. It is also the maximum number of keys that one command deletes. */
  readonly maxKeysPerLease?: number;
  /** Determines how much memory the leases may use. */
  readonly cluster?: ClusterSettings;
}

/** A lease. */
export interface Lease {
  /** The sequence number of the command that granted it. */
  readonly id: number;
  /** The time to live, in milliseconds of cluster time. */
  readonly ttlMs: number;
  /** The cluster time at which the lease expires, in milliseconds. */
  readonly expiresAtMs: number;
  /** Number of keys that are attached to it. */
  readonly keyCount: number;
}

/**
 * The sum of the jumps passed to {@link LeaseTable.postpone}. A lease expires at its *stored time* plus this offset.
 */
interface Offset {
  ms: number;
}

class TimedLease implements Lease {
  readonly id: number;
  readonly ttlMs: number;
  storedMs = 0;
  keyCount = 0;
  readonly #offset: Offset;

  constructor(id: number, ttlMs: number, offset: Offset) {
    this.id = id;
    this.ttlMs = ttlMs;
    this.#offset = offset;
  }

  get expiresAtMs(): number {
    return this.storedMs + this.#offset.ms;
  }
}

/** An immutable view of a {@link LeaseTable}. */
export interface FrozenLeases {
  /** Three numbers per lease, in ascending order of id: id, ttlMs, expiresAtMs. */
  readonly numbers: Float64Array;
  /** Maps each attached key to its lease id. It can be read once: by `range`, or by `get` with ascending keys. */
  readonly byKey: {
    readonly size: number;
    range(): Iterable<readonly [key: string, lease: number]>;
    get(key: string): number | undefined;
  };
}

/** The leases and their keys. */
export class LeaseTable {
  /** How many leases were granted and keys attached. It paces the leader's cleanup, and is not replicated. */
  addedCount = 0;
  readonly #cluster: ClusterSettings | undefined;
  readonly #maxLeases: number;
  readonly #maxKeys: number;
  /** The leases by id. Ids only increase, so the map's insertion order is also ascending order of id. */
  readonly #leases = new Map<number, TimedLease>();
  /** Maps each attached key to its lease id. */
  readonly #byKey = packedMap(integerCodec);
  /** Has each attached key behind the {@link sortable} id of its lease. */
  readonly #byLease = packedMap(keysOnlyCodec);
  /** The leases by stored time, then by id. */
  readonly #deadlines = new Deadlines<TimedLease>();
  readonly #offset: Offset = { ms: 0 };
  readonly #charge = new ChargeTotal();

  constructor(options: LeaseTableOptions = {}) {
    this.#cluster = options.cluster;
    this.#maxLeases = options.maxLeases ?? maxLeases;
    this.#maxKeys = options.maxKeysPerLease ?? maxDeletedKeys;
  }

  /** Number of leases, including expired ones whose keys are not deleted yet. */
  get size(): number {
    return this.#leases.size;
  }

  /** Number of keys that are attached to a lease. */
  get keyCount(): number {
    return this.#byKey.size;
  }

  /** The memory used to record which keys are attached to which lease. It counts towards the store's quota. */
  get charge(): Charge {
    return this.#charge;
  }

  /** Returns the lease if it is alive at this cluster time. */
  alive(id: number, nowMs: number): Lease | null {
    return this.#alive(id, nowMs);
  }

  /**
   * Yields the leases that are alive at this cluster time and have an id greater than `after`, in ascending order of
   * id.
   */
  *list(after: number, nowMs: number): IterableIterator<Lease> {
    for (const lease of this.#leases.values()) {
      countWork();
      if (lease.id > after && nowMs < lease.expiresAtMs) yield lease;
    }
  }

  /** Grants a lease. Returns false if there are too many leases. `id` must be greater than all earlier ids. */
  grant(id: number, ttlMs: number, nowMs: number): boolean {
    if (this.#leases.size >= this.#maxLeases) return false;
    if (!fitsAllowance("leases", this.#leases.size * leaseMemory, leaseMemory, this.#cluster)) return false;
    this.load(id, ttlMs, nowMs + ttlMs);
    return true;
  }

  /** Renews the lease; returns false if it is not alive. */
  keepAlive(id: number, nowMs: number): boolean {
    const lease = this.#alive(id, nowMs);
    if (lease === null) return false;
    this.#deadlines.delete(lease.storedMs, sortable(id));
    this.#schedule(lease, nowMs + lease.ttlMs);
    return true;
  }

  /** Returns "ok" if the key can be attached to the lease, or else the reason why it cannot. */
  checkAttach(id: number, key: string, nowMs: number): "ok" | "unknownLease" | "leaseFull" {
    const lease = this.#alive(id, nowMs);
    if (lease === null) return "unknownLease";
    return lease.keyCount < this.#maxKeys || this.leaseOf(key) === id ? "ok" : "leaseFull";
  }

  /** Returns the id of the lease that a key is attached to, or 0 if the key has no lease. */
  leaseOf(key: string): number {
    return this.#byKey.size === 0 ? 0 : this.#byKey.get(key) ?? 0;
  }

  /** Returns the lease that a key is attached to, even if it has expired. */
  holderOf(key: string): Lease | undefined {
    return this.#leases.get(this.leaseOf(key));
  }

  /** Attaches a key to a lease, and detaches the key from its previous lease. If `id` is 0, only detaches the key. */
  attach(key: string, id: number): void {
    const before = this.leaseOf(key);
    if (before === id) return;
    const former = this.#leases.get(before);
    if (former !== undefined) this.#detach(former, [key]);
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    lease.keyCount++;
    this.addedCount++;
    this.#byKey.set(key, id);
    this.#byLease.set(sortable(id) + key, true);
    this.#charge.add(attachmentCharge(key), 1);
  }

  /** Removes a lease and returns its keys in sorted order. Returns null if the lease is not alive. */
  revoke(id: number, nowMs: number): readonly string[] | null {
    const lease = this.#alive(id, nowMs);
    return lease === null ? null : this.#remove(lease);
  }

  /**
   * Removes expired leases, earliest first, and returns their keys, sorted within each lease. Stops before it would
   * exceed `expiryBatch`, the limit for one command.
   */
  expire(nowMs: number): readonly string[] {
    const [first] = this.expiredBatches(nowMs);
    return first?.batch.flatMap((lease) => this.#remove(lease)) ?? [];
  }

  /**
   * Yields the leases that successive calls of {@link expire} would remove. `cost` is the number of leases and keys in
   * a batch.
   */
  *expiredBatches(nowMs: number): IterableIterator<{ readonly batch: readonly TimedLease[]; readonly cost: number }> {
    let batch: TimedLease[] = [];
    let cost = 0;
    for (const [, lease] of this.#deadlines.due(nowMs - this.#offset.ms)) {
      if (cost > 0 && cost + lease.keyCount + 1 > Math.min(this.#maxKeys, thresholds.expiryBatch)) {
        yield { batch, cost };
        batch = [];
        cost = 0;
      }
      batch.push(lease);
      cost += lease.keyCount + 1;
    }
    if (cost > 0) yield { batch, cost };
  }

  /** Returns the number of leases that have expired by this cluster time, and are not removed yet. */
  countExpired(nowMs: number): number {
    return this.#deadlines.countDue(nowMs - this.#offset.ms);
  }

  /** Returns a lower bound on the cluster time at which the next lease expires; Infinity if there are no leases. */
  nextExpiryMs(nowMs: number): number {
    return this.#deadlines.nextMs(nowMs - this.#offset.ms) + this.#offset.ms;
  }

  /** Moves every expiry time `byMs` later, because cluster time has jumped by that much. */
  postpone(byMs: number): void {
    this.#offset.ms += byMs;
  }

  /** Returns all leases, and their keys from `from` up to `until`; see `OrderedMap.singlePass`. */
  freeze(from?: string, until?: string): FrozenLeases {
    const numbers = new Float64Array(3 * this.#leases.size);
    let at = 0;
    for (const { id, ttlMs, expiresAtMs } of this.#leases.values()) {
      numbers[at++] = id;
      numbers[at++] = ttlMs;
      numbers[at++] = expiresAtMs;
    }
    const pass = this.#byKey.singlePass(from, until);
    return { numbers, byKey: { size: pass.size, range: () => pass, get: lookupIn(pass) } };
  }

  /** Adds a lease from a snapshot. `id` must be greater than all earlier ids. */
  load(id: number, ttlMs: number, expiresAtMs: number): void {
    const lease = new TimedLease(id, ttlMs, this.#offset);
    this.#leases.set(id, lease);
    this.#schedule(lease, expiresAtMs);
    this.addedCount++;
  }

  /** Returns whether the table has a lease with this id, alive or expired. */
  has(id: number): boolean {
    return this.#leases.has(id);
  }

  #alive(id: number, nowMs: number): TimedLease | null {
    const lease = this.#leases.get(id);
    return lease !== undefined && nowMs < lease.expiresAtMs ? lease : null;
  }

  #schedule(lease: TimedLease, expiresAtMs: number): void {
    lease.storedMs = expiresAtMs - this.#offset.ms;
    this.#deadlines.add(lease.storedMs, sortable(lease.id), lease);
  }

  #remove(lease: TimedLease): readonly string[] {
    this.#leases.delete(lease.id);
    this.#deadlines.delete(lease.storedMs, sortable(lease.id));
    const prefix = sortable(lease.id);
    const listed = this.#byLease.range(prefix, sortable(lease.id + 1));
    const keys = Array.from(listed, ([entry]) => entry.slice(prefix.length));
    this.#detach(lease, keys);
    return keys;
  }

  #detach(lease: TimedLease, keys: readonly string[]): void {
    const prefix = sortable(lease.id);
    lease.keyCount -= keys.length;
    this.#byKey.deleteAll(keys);
    this.#byLease.deleteAll(keys.map((key) => prefix + key));
    for (const key of keys) this.#charge.add(attachmentCharge(key), -1);
  }
}
