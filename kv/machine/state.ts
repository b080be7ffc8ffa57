/**
 * The tables of a store, and the times by which they are read.
 *
 * @module
 */
import { ConnectTable } from "../state/open_kv/table.ts";
import { ExpiryTable } from "../state/expiries.ts";
import { IdempotencyTable } from "../state/idempotency.ts";
import { LeaseTable, type LeaseTableOptions } from "../state/leases.ts";
import type { ReadableKeys } from "../state/live_keys.ts";
import { LockTable, type LockTableOptions } from "../state/locks.ts";
import type { ClusterSettings } from "../state/memory.ts";
import { Store, type StoreOptions } from "../state/store.ts";
import { WatchHistory } from "../state/watches.ts";
import { keysAt } from "../operations/lifetime.ts";
import type { ReadableState } from "../operations/query.ts";
import { findAtOnce } from "./scans.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";

/** The settings of the tables. */
export type TableOptions = StoreOptions & LockTableOptions & LeaseTableOptions;

/** The part of the state that a snapshot holds, and that a restore replaces. */
export class StoredState {
  store: Store;
  locks: LockTable;
  leases: LeaseTable;
  expiries = new ExpiryTable();
  table = new ConnectTable();
  idempotency = new IdempotencyTable();
  clusterTimeMs = 0;
  /** How far the times of a shard are ahead of its group's, and so of its clock; see `HostedShard`. Otherwise 0. */
  offsetMs = 0;
  /** Whether the state is a frozen shard that keeps its own time. */
  isMarked = false;

  constructor(options: TableOptions) {
    this.store = new Store(options);
    this.locks = new LockTable(options);
    this.leases = new LeaseTable(options);
  }

  /** The charge of all tables that share the quota with the keys. */
  get otherTablesBytes(): number {
    const { store: { accounting }, leases, expiries, table } = this;
    const lifetimeBytes = accounting.memoryOf(leases.charge) + accounting.memoryOf(expiries.charge);
    return lifetimeBytes + accounting.memoryOf(table.charge) + this.idempotencyBytes;
  }

  /** The charge of the idempotency records. */
  get idempotencyBytes(): number {
    return this.store.accounting.memoryOf(this.idempotency.charge);
  }
}

/** The state that operations and queries work on. */
export class State extends StoredState implements ReadableState {
  readonly history: WatchHistory;
  /**
   * Undefined if the state does not belong to a running node, for example when a backup is inspected. {@link nowMs} is
   * then the cluster time of the last command.
   */
  clock: Clock | undefined;
  /**
   * When this replica applied the last command, in monotonic milliseconds. Updated only while there are locks, leases
   * or keys with a TTL.
   */
  #appliedAtMs = 0;
  readonly cluster: ClusterSettings;
  readonly find: ReadableState["find"] = findAtOnce;

  constructor(
    history: WatchHistory,
    options: TableOptions & { readonly clock?: Clock; readonly cluster: ClusterSettings },
  ) {
    super(options);
    this.history = history;
    this.cluster = options.cluster;
    this.clock = options.clock;
  }

  noteApplied(): void {
    if (this.locks.size + this.leases.size + this.expiries.size > 0) this.#appliedAtMs = this.clock?.monotonicMs() ?? 0;
  }

  get nowMs(): number {
    if (this.clock === undefined) return this.clusterTimeMs;
    const measuredMs = this.clusterTimeMs + Math.floor(this.clock.monotonicMs() - this.#appliedAtMs);
    return Math.max(this.clusterTimeMs, Math.min(measuredMs, this.clock.wallMs() + this.offsetMs));
  }

  get live(): ReadableKeys {
    return keysAt(this, this.clusterTimeMs);
  }

  get ttlNowMs(): number {
    if (this.clock === undefined) return this.clusterTimeMs;
    return Math.max(this.clusterTimeMs, this.clock.wallMs() + this.offsetMs);
  }

  /** The latest that {@link ttlNowMs} may turn out to be; see `Clock.maxWallMs`. */
  get maxTtlNowMs(): number {
    if (this.clock?.maxWallMs === undefined) return this.ttlNowMs;
    return Math.max(this.clusterTimeMs, this.clock.maxWallMs() + this.offsetMs);
  }
}
