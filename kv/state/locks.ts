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
 *    leader proposes a command that grants the lock (see `kv/server/lease_expirer.ts`). That command is harmless if it
 *    is early or repeated.
 * 6. **Expired entries are invisible.** They stay in the table until a sweep removes them, and replicas may sweep at
 *    different times. So results and snapshots must not depend on expired entries. The exception is an expired holder
 *    that has live waiters: no sweep removes it, and snapshots include it.
 * 7. **Polling clients get their turn.** Only stored log entries have them: clients of release 0.1 read the lock's state
 *    until it was free. So when `poll` fails, it queues one anonymous waiter for all of them, the *turn*. While the
 *    turn is granted, the lock looks free, but only a polling client can take it ahead of the other waiters.
 * 8. **No command scans the table.** Holders and waiters are also ordered by expiry time.
 *
 * @module
 */
import { maxLocks, maxLockWaiters, maxWaitersPerLock } from "../limits.ts";
import { Deadlines, sortable } from "./deadlines.ts";
import { type ClusterSettings, fitsAllowance, lockMemory, waiterMemory } from "./memory.ts";
import { replicatedMessages } from "./replicated_messages.ts";
import type { NumericOutcome } from "./store.ts";
import { OrderedMap } from "../../raft/common/containers/ordered_map.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

/** The `leaseMs` that marks a waiter or holder as a turn. No client can request so short a lease. */
const turnMark = 1;

/**
 * How long a granted turn lasts, in milliseconds: twice the longest pause between two polls of a client. A waiting turn
 * outlasts the time at which its client will poll again by the same margin. Replicated.
 */
const turnMs = 500;

/** Settings of a {@link LockTable}; only tests change the defaults. */
export interface LockTableOptions {
  /** See `kv/limits.ts`. */
  readonly maxLocks?: number;
  /** See `kv/limits.ts`. */
  readonly maxLockWaiters?: number;
  /** Determines how much memory the locks may use, and whether they have turns. */
  readonly cluster?: ClusterSettings;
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

/** The waiters of one lock. */
interface Queue {
  readonly name: string;
  /** By ticket; never empty. Tickets only increase, so insertion order is queue order. */
  readonly waiters: Map<number, LockWaiter>;
  /** The ticket of the latest turn, or 0. */
  turn: number;
}

/**
 * The locks that are held or waited for. The entries inside the table have *stored times*: an entry expires at its
 * `expiresAtMs` plus `#offsetMs`. Entries that are passed in or out have cluster times.
 */
export class LockTable {
  /** Called with the ticket of a waiter that has been granted its lock. */
  onGranted: ((ticket: number) => void) | null = null;
  /** How many locks and waiters were added. It paces the leader's cleanup, and is not replicated. */
  addedCount = 0;
  readonly #maxLocks: number;
  readonly #maxWaiters: number;
  readonly #cluster: ClusterSettings | undefined;
  readonly #locks = new OrderedMap<LockEntry>();
  readonly #queues = new Map<string, Queue>();
  /** The names of the locks without a queue and with one, by the holder's expiry time. */
  readonly #uncontended = new Deadlines();
  readonly #contended = new Deadlines();
  /** The waiters by expiry time. */
  readonly #waiting = new Deadlines<{ readonly queue: Queue; readonly ticket: number }>();
  #waiterCount = 0;
  #memoryBytes = 0;
  /** The sum of the jumps passed to {@link postpone}. */
  #offsetMs = 0;

  constructor(options: LockTableOptions = {}) {
    this.#maxLocks = options.maxLocks ?? maxLocks;
    this.#maxWaiters = options.maxLockWaiters ?? maxLockWaiters;
    this.#cluster = options.cluster;
  }

  /** Number of locks, including expired ones. */
  get size(): number {
    return this.#locks.size;
  }

  /** The charge for all locks and waiters, including expired ones; see `memory.ts`. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Counts the live holders and waiters at this cluster time, and the expired ones that are still in the table. */
  counts(nowMs: number): { readonly holders: number; readonly waiters: number; readonly expired: number } {
    const storedMs = nowMs - this.#offsetMs;
    const holders = this.#uncontended.countDue(storedMs) + this.#contended.countDue(storedMs);
    const waiters = this.#waiting.countDue(storedMs);
    return { holders: this.size - holders, waiters: this.#waiterCount - waiters, expired: holders + waiters };
  }

  /** Returns the lock if a client holds it at this cluster time. */
  held(name: string, nowMs: number): LockEntry | null {
    const lock = this.#holder(name, nowMs);
    return lock === null || this.#isTurn(lock) ? null : later(lock, this.#offsetMs);
  }

  /** Acquires the lock if it has neither a holder nor a waiter. `token` must be greater than all earlier tokens. */
  acquire(name: string, leaseMs: number, token: number, nowMs: number): NumericOutcome {
    const lock = { name, token, ticket: 0, leaseMs, expiresAtMs: this.#after(nowMs, leaseMs) };
    const ahead = this.#holder(name, nowMs) ?? this.#firstWaiter(name, nowMs);
    if (ahead === null) return this.#take(lock, nowMs);
    if (!this.#isTurn(ahead) || this.#hasClientsWaiting(name, nowMs)) {
      return { kind: "lockHeld", remainingMs: ahead.expiresAtMs + this.#offsetMs - nowMs };
    }
    // Without other waiters, all clients compete for the lock. The polling clients stay first in the queue.
    this.#setHolder(lock);
    this.#keepTurn(name, token, leaseMs, nowMs);
    return token;
  }

  /** Like {@link acquire}, for a client that cannot wait in the queue; see invariant 7. */
  poll(name: string, leaseMs: number, token: number, nowMs: number): NumericOutcome {
    const ahead = this.#holder(name, nowMs) ?? this.#firstWaiter(name, nowMs);
    if (ahead === null || !this.#isTurn(ahead)) {
      const outcome = this.acquire(name, leaseMs, token, nowMs);
      if (ahead !== null) this.#keepTurn(name, token, ahead.expiresAtMs + this.#offsetMs - nowMs, nowMs);
      return outcome;
    }
    this.#removeWaiter(name, ahead.ticket);
    this.#setHolder({ name, token, ticket: 0, leaseMs, expiresAtMs: this.#after(nowMs, leaseMs) });
    // Other polling clients may have counted on the same turn.
    if (this.#hasClientsWaiting(name, nowMs)) this.#keepTurn(name, token, leaseMs, nowMs);
    return token;
  }

  /** Renews the lease if the lock is held under this token. */
  renew(name: string, token: number, nowMs: number): NumericOutcome {
    const lock = this.held(name, nowMs);
    if (lock?.token !== token) return notHeld;
    this.#setHolder({ ...lock, expiresAtMs: this.#after(nowMs, lock.leaseMs) });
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
    const waiter = { ticket, leaseMs, expiresAtMs: this.#after(nowMs, leaseMs) };
    if ((this.#holder(name, nowMs) ?? this.#firstWaiter(name, nowMs)) === null) {
      return this.#take({ ...waiter, name, token: ticket }, nowMs);
    }
    const failure = this.#exceededWaiterLimit(name, nowMs);
    if (failure === null) this.#setWaiter(name, waiter);
    return failure ?? ticket;
  }

  /**
   * Renews a waiter's lease, whether it is still waiting or has been granted the lock. Returns its fencing token, or 0
   * if it is still waiting.
   */
  renewWaiter(name: string, ticket: number, sequence: number, nowMs: number): NumericOutcome {
    const waiter = this.#liveWaiter(name, ticket, nowMs);
    if (waiter !== null) {
      this.#setWaiter(name, { ...waiter, expiresAtMs: this.#after(nowMs, waiter.leaseMs) });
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
    return this.#holder(name, nowMs) === null ? this.#passOn(name, token, nowMs) : 0;
  }

  /** Yields the names of the locks whose holder has expired and which have a queue, earliest first. */
  grantable(nowMs: number): IteratorObject<string, undefined> {
    return this.#contended.due(nowMs - this.#offsetMs).map(([name]) => name);
  }

  /** Removes up to `limit` expired waiters, and as many expired holders without waiters. Returns the total. */
  sweep(nowMs: number, limit: number): number {
    const storedMs = nowMs - this.#offsetMs;
    if (Math.min(this.#waiting.nextMs(storedMs), this.#uncontended.nextMs(storedMs)) > storedMs) return 0;
    const waiters = this.#waiting.due(storedMs).take(limit).toArray();
    for (const [, { queue, ticket }] of waiters) this.#removeWaiter(queue.name, ticket);
    const holders = this.#uncontended.due(storedMs).take(limit).toArray();
    for (const [name] of holders) this.#removeHolder(name);
    return waiters.length + holders.length;
  }

  /**
   * Returns a lower bound on the next expiry of a holder or waiter; Infinity if there are none. A result of `nowMs` or
   * earlier means that the leader must propose a command: it records the expiry in the replicated state, and grants the
   * lock or sweeps the entry.
   */
  nextExpiryMs(nowMs: number): number {
    const storedMs = nowMs - this.#offsetMs;
    const holderMs = Math.min(this.#uncontended.nextMs(storedMs), this.#contended.nextMs(storedMs));
    return Math.min(holderMs, this.#waiting.nextMs(storedMs)) + this.#offsetMs;
  }

  /** Moves every expiry time `byMs` later, because cluster time has jumped by that much. */
  postpone(byMs: number): void {
    this.#offsetMs += byMs;
  }

  /**
   * Discards all waiters and tickets. Older Balsa releases have no lock queues, and ignore the waiters and tickets in a
   * snapshot. In a cluster of mixed releases, the newer replicas must discard them too, or the replicas would diverge.
   */
  forgetQueues(): void {
    for (const { name, waiters } of this.#queues.values()) {
      for (const ticket of waiters.keys()) this.#removeWaiter(name, ticket);
    }
    const granted = [...this.#locks.range()].filter(([, { ticket }]) => ticket !== 0);
    for (const [, lock] of granted) this.#setHolder({ ...lock, ticket: 0 });
  }

  /**
   * Returns an immutable view of the locks that are held or waited for at this cluster time, ordered by name. Creating
   * the view takes time in proportion to the number of waiters.
   */
  freeze(nowMs: number): Iterable<FrozenLock> {
    const view = this.#locks.snapshotView();
    const offsetMs = this.#offsetMs;
    const queues = new Map([...this.#queues].map(([name, { waiters }]) => [name, [...waiters.values()]]));
    return {
      *[Symbol.iterator]() {
        const isLive = ({ expiresAtMs }: LockWaiter): boolean => nowMs < expiresAtMs + offsetMs;
        for (const [name, lock] of view.range()) {
          const waiters = queues.get(name)?.filter(isLive).map((waiter) => later(waiter, offsetMs)) ?? [];
          if (isLive(lock) || waiters.length > 0) yield { ...later(lock, offsetMs), waiters };
        }
      },
    };
  }

  /** Adds a lock from a snapshot to a table that has not been postponed. */
  load({ waiters, ...lock }: FrozenLock): void {
    this.#setHolder(lock);
    for (const waiter of waiters) this.#setWaiter(lock.name, waiter);
  }

  /** Returns the stored time that is `durationMs` after a cluster time. */
  #after(nowMs: number, durationMs: number): number {
    return nowMs - this.#offsetMs + durationMs;
  }

  #live<Entry extends LockWaiter>(entry: Entry | undefined, nowMs: number): Entry | null {
    return entry !== undefined && nowMs < entry.expiresAtMs + this.#offsetMs ? entry : null;
  }

  #holder(name: string, nowMs: number): LockEntry | null {
    return this.#live(this.#locks.get(name), nowMs);
  }

  #liveWaiter(name: string, ticket: number, nowMs: number): LockWaiter | null {
    return this.#live(this.#queues.get(name)?.waiters.get(ticket), nowMs);
  }

  #firstWaiter(name: string, nowMs: number, exceptTicket = 0): LockWaiter | null {
    for (const waiter of this.#queues.get(name)?.waiters.values() ?? []) {
      countWork();
      if (waiter.ticket !== exceptTicket && this.#live(waiter, nowMs) !== null) return waiter;
    }
    return null;
  }

  #hasClientsWaiting(name: string, nowMs: number): boolean {
    return this.#firstWaiter(name, nowMs, this.#queues.get(name)?.turn) !== null;
  }

  /** A shard may bring a turn into a group of an earlier version. There it is an ordinary waiter. */
  #isTurn({ leaseMs }: LockWaiter): boolean {
    return leaseMs === turnMark && (this.#cluster?.rules().hasPollingTurns ?? true);
  }

  /** Keeps the lock's turn in the queue for at least `forMs`, or appends one with this ticket if there is space. */
  #keepTurn(name: string, ticket: number, forMs: number, nowMs: number): void {
    const turn = this.#liveWaiter(name, this.#queues.get(name)?.turn ?? 0, nowMs);
    if (turn === null && this.#exceededWaiterLimit(name, nowMs) !== null) return;
    const expiresAtMs = Math.max(turn?.expiresAtMs ?? 0, this.#after(nowMs, forMs + turnMs));
    this.#setWaiter(name, { ticket: turn?.ticket ?? ticket, leaseMs: turnMark, expiresAtMs });
  }

  /** Only live waiters count towards the limits. */
  #exceededWaiterLimit(name: string, nowMs: number): NumericOutcome | null {
    if (this.#waiterCount >= this.#maxWaiters && this.counts(nowMs).waiters >= this.#maxWaiters) {
      return { kind: "refused", message: replicatedMessages.tooManyWaiters(this.#maxWaiters) };
    }
    if (!this.#makeSpaceInQueue(name, nowMs)) {
      return { kind: "refused", message: replicatedMessages.queueFull(maxWaitersPerLock) };
    }
    return this.#sweepUntil(() => this.#fits(waiterMemory), nowMs) ? null : full;
  }

  /** If a lock's queue is full, removes one of its expired waiters. Returns whether the queue can take another. */
  #makeSpaceInQueue(name: string, nowMs: number): boolean {
    const waiters = this.#queues.get(name)?.waiters;
    if (waiters === undefined || waiters.size < maxWaitersPerLock) return true;
    if (this.#waiting.countDue(nowMs - this.#offsetMs) === 0) return false;
    countWork(waiters.size);
    const expired = waiters.values().find((waiter) => this.#live(waiter, nowMs) === null);
    if (expired !== undefined) this.#removeWaiter(name, expired.ticket);
    return expired !== undefined;
  }

  #fits(addedBytes: number): boolean {
    return fitsAllowance("locks", this.#memoryBytes, addedBytes, this.#cluster);
  }

  /** Sweeps until `hasSpace` is true, so that only live entries count towards a limit. Returns false if it never is. */
  #sweepUntil(hasSpace: () => boolean, nowMs: number): boolean {
    // Remove more than the command adds, so that expired entries cannot pile up even if the leader does not sweep.
    for (let removed = this.sweep(nowMs, 2); !hasSpace(); removed = this.sweep(nowMs, 2)) {
      if (removed === 0) return false;
    }
    return true;
  }

  /** Sets the holder of a free lock, unless the table is full. */
  #take(lock: LockEntry, nowMs: number): NumericOutcome {
    // If all holders are live, sweeping the waiters would not help.
    if (this.size >= this.#maxLocks && this.counts(nowMs).holders >= this.#maxLocks) return full;
    if (!this.#sweepUntil(() => this.size < this.#maxLocks && this.#fits(lockMemory(lock.name)), nowMs)) return full;
    this.#setHolder(lock);
    return lock.token;
  }

  /** Replaces the holder with the first live waiter and returns `token`, or removes the lock and returns 0. */
  #passOn(name: string, token: number, nowMs: number): number {
    for (const waiter of this.#queues.get(name)?.waiters.values() ?? []) {
      this.#removeWaiter(name, waiter.ticket);
      if (this.#live(waiter, nowMs) === null) continue;
      const expiresAtMs = this.#isTurn(waiter) ? this.#after(nowMs, turnMs) : waiter.expiresAtMs;
      this.#setHolder({ ...waiter, name, token, expiresAtMs });
      this.onGranted?.(waiter.ticket);
      return token;
    }
    this.#removeHolder(name);
    return 0;
  }

  #deadlinesOf(name: string): Deadlines {
    return this.#queues.has(name) ? this.#contended : this.#uncontended;
  }

  #setHolder(lock: LockEntry): void {
    const { name } = lock;
    const before = this.#locks.set(name, lock);
    if (before !== undefined) this.#deadlinesOf(name).delete(before.expiresAtMs, name);
    else {
      this.#memoryBytes += lockMemory(name);
      this.addedCount++;
    }
    this.#deadlinesOf(name).add(lock.expiresAtMs, name, true);
  }

  #removeHolder(name: string): void {
    const lock = this.#locks.delete(name);
    if (lock === undefined) return;
    this.#uncontended.delete(lock.expiresAtMs, name);
    this.#memoryBytes -= lockMemory(name);
  }

  /** Adds a waiter at the end of the queue, or replaces it in its place. */
  #setWaiter(name: string, waiter: LockWaiter): void {
    const { ticket } = waiter;
    const queue = this.#queues.get(name) ?? this.#openQueue(name);
    const before = queue.waiters.get(ticket);
    if (before !== undefined) this.#waiting.delete(before.expiresAtMs, sortable(ticket));
    else {
      this.#waiterCount++;
      this.#memoryBytes += waiterMemory;
      this.addedCount++;
    }
    queue.waiters.set(ticket, waiter);
    if (waiter.leaseMs === turnMark) queue.turn = ticket;
    this.#waiting.add(waiter.expiresAtMs, sortable(ticket), { queue, ticket });
  }

  #removeWaiter(name: string, ticket: number): void {
    const waiters = this.#queues.get(name)?.waiters;
    const waiter = waiters?.get(ticket);
    if (waiters === undefined || waiter === undefined) return;
    countWork();
    waiters.delete(ticket);
    this.#waiting.delete(waiter.expiresAtMs, sortable(ticket));
    this.#waiterCount--;
    this.#memoryBytes -= waiterMemory;
    if (waiters.size > 0) return;
    this.#queues.delete(name);
    this.#moveDeadline(name, this.#contended, this.#uncontended);
  }

  #openQueue(name: string): Queue {
    const queue = { name, waiters: new Map(), turn: 0 };
    this.#queues.set(name, queue);
    this.#moveDeadline(name, this.#uncontended, this.#contended);
    return queue;
  }

  #moveDeadline(name: string, from: Deadlines, to: Deadlines): void {
    const lock = this.#locks.get(name);
    if (lock === undefined) return;
    from.delete(lock.expiresAtMs, name);
    to.add(lock.expiresAtMs, name, true);
  }
}

function later<Entry extends LockWaiter>(entry: Entry, byMs: number): Entry {
  return { ...entry, expiresAtMs: entry.expiresAtMs + byMs };
}
