/**
 * Bugs in the queues and the expiry of locks.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const table = "kv/state/locks.ts";
const waiter = "kv/client/lock_queue.ts";

const mutants: readonly Mutant[] = [
  {
    name: "last-waiter-served-first",
    origin: `invariant 3 of ${table}`,
    file: table,
    find: "for (const waiter of this.#queues.get(name)?.waiters.values() ?? []) {\n      this.#removeWaiter(",
    replace:
      "for (const waiter of [...this.#queues.get(name)?.waiters.values() ?? []].reverse()) {\n      this.#removeWaiter(",
    whyItMatters: "an early waiter starves",
    provokes: ["lock-queue"],
  },
  {
    name: "polling-client-overtakes-waiters",
    origin: `invariant 3 of ${table}`,
    file: table,
    find: "this.#holder(name, nowMs) ?? this.#firstWaiter(name, nowMs);\n    if (ahead === null) return",
    replace: "this.#holder(name, nowMs);\n    if (ahead === null) return",
    whyItMatters: "a client that polls takes the lock of an expired holder from the next waiter",
  },
  {
    name: "renewal-moves-waiter-back",
    origin: `invariant 3 of ${table}`,
    file: table,
    find: "    queue.waiters.set(ticket, waiter);\n",
    replace: "    queue.waiters.delete(ticket);\n    queue.waiters.set(ticket, waiter);\n",
    whyItMatters: "waiters with long leases overtake waiters with short leases",
  },
  {
    name: "lock-granted-while-held",
    origin: `invariant 1 of ${table}`,
    file: table,
    find: "return this.#holder(name, nowMs) === null ? this.#passOn(name, token, nowMs) : 0;",
    replace: "return this.#passOn(name, token, nowMs);",
    whyItMatters: "a waiter and the holder both believe that they hold the lock",
  },
  {
    name: "ticket-used-as-token",
    origin: `invariant 2 of ${table}`,
    file: table,
    find: "this.#setHolder({ ...waiter, name, token, expiresAtMs });",
    replace: "this.#setHolder({ ...waiter, name, token: waiter.ticket, expiresAtMs });",
    whyItMatters: "a fencing token is smaller than tokens that were issued before it",
  },
  {
    name: "waiters-lost-on-restore",
    origin: "all state that affects results belongs in the snapshot",
    file: table,
    find: "for (const waiter of waiters) this.#setWaiter(lock.name, waiter);",
    replace: "for (const waiter of waiters.slice(1)) this.#setWaiter(lock.name, waiter);",
    whyItMatters: "a replica that starts from a snapshot grants the lock to another waiter",
  },
  {
    name: "waiter-not-woken",
    origin: "a waiter learns of its grant from a long-poll query",
    file: table,
    find: "      this.onGranted?.(waiter.ticket);\n",
    replace: "",
    whyItMatters: "the lock is idle until the next waiter renews its lease",
  },
  {
    name: "locks-expire-only-with-writers",
    origin: `invariant 5 of ${table}`,
    file: table,
    find: "return Math.min(holderMs, this.#waiting.nextMs(storedMs)) + this.#offsetMs;",
    replace: "return Math.max(holderMs, Infinity);",
    whyItMatters: "a dead client stays the leader of an election as long as no one writes",
  },
  {
    name: "grant-counted-from-the-answer",
    origin: `invariant 1 of ${waiter}`,
    file: waiter,
    find: "if (granted === 0) continue;",
    replace: "if (granted === 0) continue;\n        if (granted !== null) this.#sentAtMs = this.#clock.monotonicMs();",
    whyItMatters: "a waiter that gets a late answer believes in a lock that has passed to the next waiter",
  },
  {
    name: "cancelled-waiter-stays",
    origin: `invariant 3 of ${waiter}`,
    file: waiter,
    find: "enqueuing.then((ticket) => this.#leave(ticket))",
    replace: "enqueuing.then((ticket) => this.#leave(ticket + 1))",
    whyItMatters: "a waiter that has given up blocks the lock for its whole lease",
  },
  {
    name: "transaction-ignores-the-token",
    origin: "Kleppmann 2016: the resource must check the fencing token",
    file: "kv/operations/transaction.ts",
    find: "locks.held(comparison.lock, clusterTimeMs)?.token === comparison.token",
    replace: "locks.held(comparison.lock, clusterTimeMs) !== null",
    whyItMatters: "a former holder writes while another client holds the lock",
  },
];

export const lockQueueMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "locks" }));
