/**
 * Bugs in individual features of the store: versions, transactions, ranges and locks.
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
    origin: "MIT 6.5840 lab 2: a put succeeds only if the versions match",
    file: store,
    find: "if (current === version) return null;",
    replace: "if (current >= version) return null;",
    whyItMatters: "a put overwrites a value that its client never saw",
  },
  {
    name: "sessionless-refusal-believed",
    origin: "MIT 6.5840 lab 2: a rejected retry is ErrMaybe",
    file: "kv/client/results.ts",
    find: 'return isRepeated ? { kind: "maybe" } : outcome;',
    replace: "return outcome;",
    whyItMatters: "a put is reported as not done although its first attempt succeeded",
    focus: "timeouts",
  },
  {
    name: "transaction-half-done",
    origin: "transactions are atomic",
    file: transaction,
    find: "for (const step of undo.reverse()) {",
    replace: "for (const step of undo.slice(1).reverse()) {",
    whyItMatters: "a refused transaction leaves some of its changes behind",
  },
  {
    name: "one-comparison-is-enough",
    origin: "all comparisons must hold",
    file: transaction,
    find: "const holds = it.comparisons.every((comparison) => isTrue(state, comparison, context));",
    replace: "const holds = it.comparisons.length === 0 ||\n" +
      "    it.comparisons.some((comparison) => isTrue(state, comparison, context));",
    whyItMatters: "a transaction runs although one of its comparisons failed",
  },
  {
    name: "absent-key-equals-empty-value",
    origin: "a missing key has no value that could be compared",
    file: transaction,
    find: "? (entry?.version ?? 0) === comparison.version",
    replace: "? (entry?.version ?? comparison.version) === comparison.version",
    whyItMatters: "a transaction treats a deleted key as unchanged",
  },
  {
    name: "prefix-deleted-but-for-the-last",
    origin: "a prefix deletion removes as many keys as it reports",
    file: store,
    find: "for (const key of keys) {\n      this.delete(key);",
    replace: "for (const key of keys.slice(0, Math.max(1, keys.length - 1))) {\n      this.delete(key);",
    whyItMatters: "a key survives the deletion of its prefix",
  },
  {
    name: "lock-released-by-anyone",
    origin: "Kleppmann 2016: a client that has lost the lock must not release the next holder's lock",
    file: locks,
    find: "if (this.held(name, nowMs)?.token !== token) return notHeld;",
    replace: "if (this.held(name, nowMs) === null) return notHeld;",
    whyItMatters: "a late release frees another client's lock",
    focus: "features",
  },
  {
    name: "lock-renewed-by-anyone",
    origin: "Kleppmann 2016: a lease belongs to a token",
    file: locks,
    find: "if (lock?.token !== token) return notHeld;",
    replace: "if (lock === null) return notHeld;",
    whyItMatters: "two clients believe that they hold the lock",
    focus: "operations",
  },
  {
    name: "tokens-used-again",
    origin: "Kleppmann 2016: fencing tokens grow with every acquisition",
    file: "kv/operations/locks.ts",
    find: "locks.acquire(it.name, it.leaseMs, sequence, clusterTimeMs)",
    replace: "locks.acquire(it.name, it.leaseMs, 1 + (sequence >>> 4), clusterTimeMs)",
    whyItMatters: "a resource cannot distinguish the current holder from the previous holder",
  },
  {
    name: "locks-lost-on-restore",
    origin: "all state that affects results belongs in the snapshot",
    file: machine,
    find: "Object.assign(this.#state, restored,",
    replace: "Object.assign(this.#state, restored, { locks: new LockTable(this.#options) },",
    whyItMatters: "a replica that starts from a snapshot grants locks that are already held",
  },
  {
    name: "lease-counted-from-the-answer",
    origin: "Gray and Cheriton 1989: the holder must measure its lease from when it sent the request",
    file: "kv/client/lock.ts",
    find: "return new HeldLock(this.#clerk, this.name, result.token, this.#leaseMs, sentAtMs, scope);",
    replace:
      "return new HeldLock(this.#clerk, this.name, result.token, this.#leaseMs, clock.monotonicMs() + this.#leaseMs / 2, scope);",
    whyItMatters: "a holder keeps working after another client has acquired the lock",
    focus: "features",
    provokes: ["mutual-exclusion"],
  },
];
