/**
 * The lock table: the holder of each lock, and the queue of its waiters. It is a deterministic function of the log.
 *
 * Invariants:
 * 1. **One holder.** A lock has at most one holder. A holder whose lease has expired in cluster time no longer holds
 *    the lock.
 * 2. **Fresh tokens.** A lock is held under a fencing token: the sequence number of the command that granted it. A
 *    command grants at most one lock, so tokens increase across all locks of a table. A resource can therefore reject
 *    all former holders by remembering the largest token that it has seen.
 * 3. **First come, first served.** A waiter's ticket is the sequence number of the command that enqueued it. While a
 *    live waiter exists, the lock is granted only to the live waiter with the lowest ticket. A client that polls with
 *    `acquire` cannot get the lock until the queue is empty.
 * 4. **Waiters have leases.** An expired waiter is skipped, and cannot be renewed. Being granted the lock does not
 *    extend the waiter's lease, so a dead waiter delays the others by at most the rest of its lease.
 * 5. **No idle lock.** A release grants the lock to the next waiter in the same command. When a holder expires, the
 *    leader proposes a command that grants the lock (see `kv/server/leader_tasks.ts`). That command is harmless if it
 *    is early or repeated.
 * 6. **Expired entries are invisible.** They stay in the table until a sweep removes them, and replicas may sweep at
 *    different times. So results and snapshots must not depend on expired entries. The exception is an expired holder
 *    that has live waiters: no sweep removes it, and snapshots include it.
 *
 * @module
 */
import { maxLocks, maxLockWaiters, maxWaitersPerLock } from "../limits.ts";
import type { NumericOutcome } from "./store.ts";
import { OrderedMap, type OrderedMapView } from "../../raft/collections/ordered_map.ts";
import { defineThresholds } from "../../raft/ports/thresholds.ts";
import { replicatedMessages } from "./replicated_messages.ts";

const thresholds = defineThresholds("kvLocks", {
  /**
   * The next sweep runs when the number of locks and waiters reaches `2 * count + sweepSlack`, where `count` is their
   * number after the last sweep.
   */
  sweepSlack: { normal: 64, tiny: 1 },
  /**
   * Limits how often the table is scanned for expired holders. After a scan, the next one waits one millisecond for
   * every `locksPerPauseMs` locks.
   */
  locksPerPauseMs: { normal: 1_000, tiny: 1 },
});

/** Settings of a {@link LockTable}; only tests change the defaults. */
export interface LockTableOptions {
  /** See `kv/limits.ts`. */
  readonly maxLocks?: number;
  /** See `kv/limits.ts`. */
  readonly maxLockWaiters?: number;
}

/** A client that waits for a lock. Immutable, so that snapshots may share it. */
export interface LockWaiter {
  /** The sequence number of the command that enqueued the waiter. */
  readonly ticket: number;
  /** The lease duration, in milliseconds of cluster time. */
  readonly leaseMs: number;
  /** The cluster time at which the lease expires, in milliseconds. */
  readonly expiresAtMs: number;
}

/** A lock and its holder. Immutable, so that snapshots may share it. */
export interface LockEntry extends LockWaiter {
  /** The name of the lock. */
  readonly name: string;
  /** The fencing token: the sequence number of the command that granted the lock. */
  readonly token: number;
  /** The ticket that the holder had as a waiter, or 0 if the holder did not use the queue. */
  readonly ticket: number;
}

/** A lock in a snapshot. */
export interface FrozenLock extends LockEntry {
  /** The live waiters, in ascending order of ticket. */
  readonly waiters: readonly LockWaiter[];
}

const notHeld: NumericOutcome = { kind: "lockNotHeld" };
const full: NumericOutcome = { kind: "failed", reason: "storeFull" };

/** The locks that are held or waited for. */
export class LockTable {
  /** Called with the ticket of a waiter that has been granted its lock. */
  onGranted: ((ticket: number) => void) | null = null;
  readonly #maxLocks: number;
  readonly #maxWaiters: number;
  readonly #locks = new OrderedMap<LockEntry>();
  /** The waiters by lock name and ticket. No queue is empty. Tickets only increase, so insertion order is queue order. */
  readonly #queues = new Map<string, Map<number, LockWaiter>>();
  #waiterCount = 0;
  /** The number of locks and waiters that triggers the next sweep. */
  #sweepAt = thresholds.sweepSlack;
  /** A sweep before this cluster time would remove nothing. */
  #firstExpiryMs = Infinity;
  /** See {@link nextExpiryMs}. */
  #nextCheckMs = Infinity;

  constructor(options: LockTableOptions = {}) {
    this.#maxLocks = options.maxLocks ?? maxLocks;
    this.#maxWaiters = options.maxLockWaiters ?? maxLockWaiters;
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

  /** Acquires the lock if it has neither a holder nor a waiter. `token` must be greater than all earlier tokens. */
  acquire(name: string, leaseMs: number, token: number, nowMs: number): NumericOutcome {
    const ahead = this.held(name, nowMs) ?? this.#firstWaiter(name, nowMs);
    if (ahead !== null) return { kind: "lockHeld", remainingMs: ahead.expiresAtMs - nowMs };
    return this.#take({ name, token, ticket: 0, leaseMs, expiresAtMs: nowMs + leaseMs }, nowMs);
  }

  /** Renews the lease if the lock is held under this token. */
  renew(name: string, token: number, nowMs: number): NumericOutcome {
    const lock = this.held(name, nowMs);
    if (lock?.token !== token) return notHeld;
    this.#locks.set(name, { ...lock, expiresAtMs: nowMs + lock.leaseMs });
    return 0;
  }

  /** Releases the lock if it is held under this token. The next waiter gets the token `sequence`. */
  release(name: string, token: number, sequence: number, nowMs: number): NumericOutcome {
    if (this.held(name, nowMs)?.token !== token) return notHeld;
    this.#passOn(name, sequence, nowMs);
    return 0;
  }

  /** Appends a waiter to the queue, and returns its ticket. If the lock is free, the waiter holds it at once. */
  enqueue(name: string, leaseMs: number, ticket: number, nowMs: number): NumericOutcome {
    const waiter = { ticket, leaseMs, expiresAtMs: nowMs + leaseMs };
    if (this.#isFree(name, nowMs)) return this.#take({ ...waiter, name, token: ticket }, nowMs);
    this.#sweepIfDue(this.#exceededWaiterLimit(name) !== null, nowMs);
    const message = this.#exceededWaiterLimit(name);
    if (message !== null) return { kind: "refused", message };
    this.#addWaiter(name, waiter);
    return ticket;
  }

  /**
   * Renews a waiter's lease, whether it is still waiting or has been granted the lock. Returns its fencing token, or 0
   * if it is still waiting.
   */
  renewWaiter(name: string, ticket: number, sequence: number, nowMs: number): NumericOutcome {
    const waiter = this.#liveWaiter(name, ticket, nowMs);
    if (waiter !== null) {
      this.#queues.get(name)?.set(ticket, { ...waiter, expiresAtMs: nowMs + waiter.leaseMs });
      this.grant(name, sequence, nowMs);
    }
    const holder = this.held(name, nowMs);
    if (holder?.ticket !== ticket) return waiter === null ? notHeld : 0;
    this.renew(name, holder.token, nowMs);
    return holder.token;
  }

  /** Removes a waiter from the queue, or releases the lock if the waiter has been granted it. */
  dequeue(name: string, ticket: number, sequence: number, nowMs: number): NumericOutcome {
    if (this.held(name, nowMs)?.ticket === ticket) this.#passOn(name, sequence, nowMs);
    else if (this.#liveWaiter(name, ticket, nowMs) !== null) this.#removeWaiter(name, ticket);
    else return notHeld;
    return 0;
  }

  /** Grants the lock to the next waiter if the holder has expired. Returns the new token, or 0 if there is no grant. */
  grant(name: string, token: number, nowMs: number): number {
    return this.held(name, nowMs) === null ? this.#passOn(name, token, nowMs) : 0;
  }

  /** Yields the names of the locks that {@link grant} would grant at this cluster time. */
  *grantable(nowMs: number): IterableIterator<string> {
    for (const name of this.#queues.keys()) {
      if (this.held(name, nowMs) === null && !this.#isFree(name, nowMs)) yield name;
    }
  }

  /**
   * Returns when to check next whether a holder has expired; Infinity if there are no holders. `appliedMs` is the
   * cluster time of the last applied command.
   *
   * A result of `nowMs` or earlier means that a holder has expired and the leader must propose a command. There are two
   * cases. If the holder expired after `appliedMs`, the command records the expiry in the replicated state. If the lock
   * has a waiter, the command grants the lock to that waiter.
   */
  nextExpiryMs(nowMs: number, appliedMs: number): number {
    if (nowMs < this.#nextCheckMs) return this.#nextCheckMs;
    let firstMs = Infinity;
    for (const [name, { expiresAtMs }] of this.#locks.range()) {
      if (expiresAtMs < firstMs && !this.#isFree(name, appliedMs)) firstMs = expiresAtMs;
      if (firstMs <= nowMs) return firstMs;
    }
    const pauseMs = Math.floor(this.#locks.size / thresholds.locksPerPauseMs);
    return this.#nextCheckMs = Math.max(firstMs, nowMs + pauseMs);
  }

  /** Moves every expiry time `byMs` later, because cluster time has jumped by that much. */
  postpone(byMs: number): void {
    const later = <Entry extends LockWaiter>(entry: Entry): Entry => ({
      ...entry,
      expiresAtMs: entry.expiresAtMs + byMs,
    });
    for (const [name, lock] of [...this.#locks.range()]) this.#locks.set(name, later(lock));
    for (const queue of this.#queues.values()) for (const [ticket, waiter] of queue) queue.set(ticket, later(waiter));
    this.#firstExpiryMs += byMs;
    this.#nextCheckMs += byMs;
  }

  /**
   * Discards all waiters and tickets. Older Balsa releases have no lock queues, and ignore the waiters and tickets in a
   * snapshot. In a cluster of mixed releases, the newer replicas must discard them too, or the replicas would diverge.
   */
  forgetQueues(): void {
    this.#queues.clear();
    this.#waiterCount = 0;
    this.#firstExpiryMs = -Infinity;
    const granted = [...this.#locks.range()].filter(([, { ticket }]) => ticket !== 0);
    for (const [name, lock] of granted) this.#locks.set(name, { ...lock, ticket: 0 });
  }

  /**
   * Returns an immutable view of the locks that are held or waited for at this cluster time, ordered by name. Creating
   * the view takes time in proportion to the number of waiters.
   */
  freeze(nowMs: number): Iterable<FrozenLock> {
    const view = this.#locks.snapshotView();
    const queues = new Map([...this.#queues].map(([name, queue]) => [name, [...queue.values()]]));
    return { [Symbol.iterator]: () => visibleIn(view, queues, nowMs) };
  }

  /** Adds a lock from a snapshot. */
  load({ waiters, ...lock }: FrozenLock): void {
    this.#setHolder(lock);
    for (const waiter of waiters) this.#addWaiter(lock.name, waiter);
  }

  #isFree(name: string, nowMs: number): boolean {
    return this.held(name, nowMs) === null && this.#firstWaiter(name, nowMs) === null;
  }

  #firstWaiter(name: string, nowMs: number): LockWaiter | null {
    for (const waiter of this.#queues.get(name)?.values() ?? []) {
      if (nowMs < waiter.expiresAtMs) return waiter;
    }
    return null;
  }

  #liveWaiter(name: string, ticket: number, nowMs: number): LockWaiter | null {
    const waiter = this.#queues.get(name)?.get(ticket);
    return waiter !== undefined && nowMs < waiter.expiresAtMs ? waiter : null;
  }

  #exceededWaiterLimit(name: string): string | null {
    if (this.#waiterCount >= this.#maxWaiters) return replicatedMessages.tooManyWaiters(this.#maxWaiters);
    const { size = 0 } = this.#queues.get(name) ?? {};
    return size >= maxWaitersPerLock ? replicatedMessages.queueFull(maxWaitersPerLock) : null;
  }

  /** Sets the holder of a free lock, unless the table is full. */
  #take(lock: LockEntry, nowMs: number): NumericOutcome {
    this.#sweepIfDue(this.#locks.size >= this.#maxLocks, nowMs);
    if (this.#locks.size >= this.#maxLocks) return full;
    this.#setHolder(lock);
    return lock.token;
  }

  /** Replaces the holder with the first live waiter and returns `token`, or removes the lock and returns 0. */
  #passOn(name: string, token: number, nowMs: number): number {
    for (const waiter of this.#queues.get(name)?.values() ?? []) {
      this.#removeWaiter(name, waiter.ticket);
      if (nowMs >= waiter.expiresAtMs) continue;
      this.#setHolder({ ...waiter, name, token });
      this.onGranted?.(waiter.ticket);
      return token;
    }
    this.#locks.delete(name);
    if (this.#locks.size === 0) this.#nextCheckMs = Infinity;
    return 0;
  }

  #setHolder(lock: LockEntry): void {
    this.#locks.set(lock.name, lock);
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, lock.expiresAtMs);
    this.#nextCheckMs = Math.min(this.#nextCheckMs, lock.expiresAtMs);
  }

  #addWaiter(name: string, waiter: LockWaiter): void {
    const queue = this.#queues.get(name) ?? new Map<number, LockWaiter>();
    this.#queues.set(name, queue.set(waiter.ticket, waiter));
    this.#waiterCount++;
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, waiter.expiresAtMs);
  }

  #removeWaiter(name: string, ticket: number): void {
    const queue = this.#queues.get(name);
    if (queue?.delete(ticket)) this.#waiterCount--;
    if (queue?.size === 0) this.#queues.delete(name);
  }

  /**
   * Removes expired entries if the table has grown to `#sweepAt`. Also removes them if the limit on locks or waiters is
   * reached (`isAtLimit`), so that only live entries count towards that limit.
   */
  #sweepIfDue(isAtLimit: boolean, nowMs: number): void {
    if (nowMs < this.#firstExpiryMs || !(isAtLimit || this.#locks.size + this.#waiterCount >= this.#sweepAt)) return;
    this.#firstExpiryMs = Infinity;
    for (const [name, queue] of this.#queues) {
      for (const { ticket, expiresAtMs } of queue.values()) {
        if (nowMs >= expiresAtMs) this.#removeWaiter(name, ticket);
        else this.#firstExpiryMs = Math.min(this.#firstExpiryMs, expiresAtMs);
      }
    }
    const expired: string[] = [];
    for (const [name, { expiresAtMs }] of this.#locks.range()) {
      if (nowMs >= expiresAtMs && !this.#queues.has(name)) expired.push(name);
      else this.#firstExpiryMs = Math.min(this.#firstExpiryMs, expiresAtMs);
    }
    for (const name of expired) this.#locks.delete(name);
    this.#sweepAt = 2 * (this.#locks.size + this.#waiterCount) + thresholds.sweepSlack;
  }
}

function* visibleIn(
  view: OrderedMapView<LockEntry>,
  queues: ReadonlyMap<string, readonly LockWaiter[]>,
  nowMs: number,
): IterableIterator<FrozenLock> {
  for (const [name, lock] of view.range()) {
    const waiters = queues.get(name)?.filter(({ expiresAtMs }) => nowMs < expiresAtMs) ?? [];
    if (nowMs < lock.expiresAtMs || waiters.length > 0) yield { ...lock, waiters };
  }
}
