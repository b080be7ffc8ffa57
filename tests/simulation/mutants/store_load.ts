/**
 * Bugs that show only under a steady load or across restarts: in the cost of watches, and in the cleanup of keys,
 * leases, locks and timers. Balsa once had all of them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const mutants: readonly Mutant[] = [
  {
    name: "watch-scans-the-history",
    origin: "etcd's watchable_store.go: a write costs nothing for watches of other keys",
    file: "kv/state/key_index.ts",
    find: "    if (this.#wastedVisits > visitsPerSort * keys.length) this.#sort();\n",
    replace: "",
    whyItMatters: "idle watches that reconnect stall a node",
  },
  {
    name: "write-visits-every-watch",
    origin: "the cost of a write does not depend on who is idle",
    file: "kv/machine/watch_registry.ts",
    find: "    const groups = this.#groups.along(key);\n",
    replace:
      "    for (const waiter of this.#groupOf.keys()) this.#affect(waiter);\n    const groups = this.#groups.along(key);\n",
    whyItMatters: "idle watches slow down the writes to other keys",
  },
  {
    name: "progress-reports-unpaced",
    origin: "the cost of a write does not depend on who is idle",
    file: "kv/machine/watch_registry.ts",
    find: "nowMs + (due.length - 1) * thresholds.reportMs;",
    replace: "nowMs;",
    whyItMatters: "every few writes make all idle watches send a new request",
  },
  {
    name: "expiry-at-a-fixed-rate",
    origin: "a background task keeps pace with its producers",
    file: "kv/machine/expiry.ts",
    find: "const extra = 2 * added + ",
    replace: "const extra = 0 * added + ",
    whyItMatters: "expired keys stay readable, and fill the store",
  },
  {
    name: "timers-at-a-fixed-rate",
    origin: "a background task keeps pace with its producers",
    file: "raft/replicate/jobs/timers.ts",
    find: "2 * (serial - this.#serial)",
    replace: "0",
    whyItMatters: "timers fire later and later, until the schedule is full and commands fail",
  },
  {
    name: "locks-outside-the-quota",
    origin: "everything that a client can make a node keep is counted",
    file: "kv/state/locks.ts",
    find: 'return fitsAllowance("locks", this.#memoryBytes, addedBytes, this.#cluster);',
    replace: "return addedBytes > 0;",
    whyItMatters: "abandoned locks make all nodes run out of memory",
  },
  {
    name: "leases-outside-the-quota",
    origin: "everything that a client can make a node keep is counted",
    file: "kv/state/leases.ts",
    find: '"leases", this.#leases.size * leaseMemory,',
    replace: '"leases", 0,',
    whyItMatters: "abandoned leases make all nodes run out of memory",
  },
  {
    name: "descending-keys-get-a-leaf-each",
    origin: "everything that a client can make a node keep is counted",
    file: "raft/collections/ordered_map.ts",
    find: "isLast && position === maxWidth ?",
    replace: "position === maxWidth ?",
    whyItMatters: "keys in descending order take 1.8 times the memory that they are charged",
  },
  {
    name: "expired-locks-not-swept",
    origin: "a background task keeps pace with its producers",
    file: "kv/operations/leases.ts",
    find: "    state.locks.sweep(clusterTimeMs, sweptLocksPerCommand);\n",
    replace: "",
    whyItMatters: "expired locks stay in memory until a client takes another lock",
  },
  {
    name: "expired-idempotency-keys-not-swept",
    origin: "a background task keeps pace with its producers",
    file: "kv/machine/expiry.ts",
    find: "    idempotency.nextSweepMs,\n",
    replace: "    Math.max(idempotency.nextSweepMs, Infinity),\n",
    whyItMatters: "the results of the last keyed writes count towards the quota forever",
  },
  {
    name: "costly-batch-in-one-entry",
    origin: "no turn of the event loop does unbounded work",
    file: "raft/service/server/batch_entries.ts",
    find: "if (starts.length === 1) return",
    replace: "if (starts.length >= 1) return",
    whyItMatters: "a batch of revocations pauses all nodes for a second",
  },
  {
    name: "ttl-ignores-downtime",
    origin: "invariant 2 of kv/state/expiries.ts",
    file: "kv/machine/machine.ts",
    find: "if (state.clusterVersion < ttlsCountDowntimeSince) state.expiries",
    replace: "state.expiries",
    whyItMatters: "an expired one-time code is valid again after a restart",
  },
  {
    name: "expired-key-visible-after-restart",
    origin: "calls wait for the keys that expired during a downtime",
    file: "kv/machine/preflight.ts",
    find: "return this.#isLogBehind(nowMs) ? nowMs : null;",
    replace: "return null;",
    whyItMatters: "an expired one-time code is accepted just after a restart",
  },
  {
    name: "time-logged-once-a-minute",
    origin: "a restarted leader measures time only from the next entry on",
    file: "kv/server/leader_tasks.ts",
    find: "minMs: 0.9 * maxCheckIntervalMs, maxMs: 60_000",
    replace: "minMs: 60_000, maxMs: 60_000",
    whyItMatters: "a rolling restart extends the lock of a dead holder",
  },
];

export const storeLoadMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "steady" }));
