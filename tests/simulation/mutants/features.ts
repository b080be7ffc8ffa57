/**
 * Mistakes in single features of the store: versions, transactions, ranges, locks.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const store = "kv/state/store.ts";
const transaction = "kv/operations/transaction.ts";
const locks = "kv/state/locks.ts";
const machine = "kv/machine/machine.ts";

export const featureMutants: readonly Mutant[] = [
  {
    name: "version-not-compared",
    origin: "MIT 6.5840 lab 2: a put is done only if the versions agree",
    file: store,
    find: "if (current === version) return this.put(key, value);",
    replace: "if (current >= version) return this.put(key, value);",
    whyItMatters: "a put made in ignorance of another one replaces it",
  },
  {
    name: "sessionless-refusal-believed",
    origin: "MIT 6.5840 lab 2: a refusal of what was sent twice is ErrMaybe",
    file: "kv/client/results.ts",
    find: 'return isRepeated ? { kind: "maybe" } : outcome;',
    replace: "return outcome;",
    whyItMatters: "a client is told that its put was not done, which was done by the first sending",
    focus: "timeouts",
  },
  {
    name: "transaction-half-done",
    origin: "all of it or nothing",
    file: transaction,
    find: "for (const step of undo.reverse()) {",
    replace: "for (const step of undo.slice(1).reverse()) {",
    whyItMatters: "a refused transaction leaves some of its changes behind",
  },
  {
    name: "one-comparison-is-enough",
    origin: "all comparisons must hold",
    file: transaction,
    find: "const holds = it.comparisons.every((comparison) => isTrue(store, comparison));",
    replace: "const holds = it.comparisons.length === 0 ||\n" +
      "    it.comparisons.some((comparison) => isTrue(store, comparison));",
    whyItMatters: "a transaction does what it should not have done",
  },
  {
    name: "absent-key-equals-empty-value",
    origin: "a missing key has no value that could be compared",
    file: transaction,
    find: "? (entry?.version ?? 0) === comparison.version",
    replace: "? (entry?.version ?? comparison.version) === comparison.version",
    whyItMatters: "a transaction takes a key that is gone for unchanged",
  },
  {
    name: "prefix-deleted-but-for-the-last",
    origin: "a deletion tells how many keys it took away, and takes away as many",
    file: store,
    find: "for (const key of keys) {\n      this.delete(key);",
    replace: "for (const key of keys.slice(0, Math.max(1, keys.length - 1))) {\n      this.delete(key);",
    whyItMatters: "a key outlives the deletion of all keys like it",
  },
  {
    name: "lock-released-by-anyone",
    origin: "Kleppmann 2016: a client that has lost the lock must not take it from the next holder",
    file: locks,
    find: "if (this.held(name, nowMs)?.token !== token) return notHeld;\n    this.#locks.delete(name);",
    replace: "if (this.held(name, nowMs) === null) return notHeld;\n    this.#locks.delete(name);",
    whyItMatters: "a late release gives the lock of another away",
    focus: "features",
  },
  {
    name: "lock-renewed-by-anyone",
    origin: "Kleppmann 2016: a lease belongs to a token",
    file: locks,
    find: "if (lock?.token !== token) return notHeld;",
    replace: "if (lock === null) return notHeld;",
    whyItMatters: "two believe that they hold the lock",
    focus: "features",
  },
  {
    name: "tokens-used-again",
    origin: "Kleppmann 2016: fencing tokens grow with every acquisition",
    file: "kv/operations/locks.ts",
    find: "locks.acquire(it.name, it.leaseMs, sequence, clusterTimeMs)",
    replace: "locks.acquire(it.name, it.leaseMs, 1 + (sequence >>> 4), clusterTimeMs)",
    whyItMatters: "a resource cannot tell the holder from the one before it",
  },
  {
    name: "locks-lost-on-restore",
    origin: "whatever decides about results belongs into the snapshot",
    file: machine,
    find: "Object.assign(this.#state, restored,",
    replace: "Object.assign(this.#state, restored, { locks: new LockTable(this.#options) },",
    whyItMatters: "a replica that starts from a snapshot gives away what is held",
  },
  {
    name: "lease-counted-from-the-answer",
    origin: "Gray and Cheriton 1989: the holder must count from before it asked",
    file: "kv/client/lock.ts",
    find: "return new HeldLock(this.#clerk, this.name, result.token, this.#leaseMs, sentAtMs, scope);",
    replace:
      "return new HeldLock(this.#clerk, this.name, result.token, this.#leaseMs, clock.monotonicMs() + this.#leaseMs / 2, scope);",
    whyItMatters: "a holder goes on for a while when the lock is another's",
    focus: "features",
    provokes: ["mutual-exclusion"],
  },
];
