/**
 * Bugs in leases: expiry, attached keys and snapshots.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const leases = "kv/state/leases.ts";
const machine = "kv/machine/machine.ts";

/** Runs with the focus "features" expose all of these mutants. */ const timestamps = "raft/node/timestamps.ts";

export const leaseMutants: readonly Mutant[] = [
  {
    name: "lease-ends-without-its-keys",
    origin: "Gray and Cheriton 1989: when a lease expires, everything granted under it is revoked",
    file: "kv/operations/leases.ts",
    find: "    for (const key of keys) state.store.delete(key);\n    return keys.length + ",
    replace: "    return keys.length + ",
    whyItMatters: "the keys of a client that has died stay forever",
  },
  {
    name: "lease-kept-alive-after-its-end",
    origin: "cluster time, not the order of commands, decides whether a lease has expired",
    file: leases,
    find: "const lease = this.#alive(id, nowMs);\n    if (lease === null) return false;",
    replace: "const lease = this.#leases.get(id) ?? null;\n    if (lease === null) return false;",
    whyItMatters: "a lease that was observed as expired comes back",
    provokes: ["lease"],
  },
  {
    name: "leases-lost-on-restore",
    origin: "all state that affects results belongs in the snapshot",
    file: machine,
    find: "Object.assign(this.#state, restored,",
    replace: "Object.assign(this.#state, restored, { leases: new LeaseTable(this.#options) },",
    whyItMatters: "a replica that starts from a snapshot refuses to renew leases that the other replicas renew",
  },
  {
    name: "leases-ended-only-once",
    origin: "the leader must keep expiring leases, whether or not its last attempt succeeded",
    file: "kv/server/leader_tasks.ts",
    find: "      this.#isProposing = false;\n",
    replace: "",
    whyItMatters: "keys outlive their leases until there is another leader",
    provokes: ["lease"],
  },
  {
    name: "put-leaves-the-lease",
    origin: "etcd: a put without a lease detaches the key from its previous lease",
    file: "kv/operations/keys.ts",
    find: "apply: (state, it) => withLease(state, it.key, 0, state.store.put(it.key, it.value)),",
    replace: "apply: ({ store }, it) => store.put(it.key, it.value),",
    whyItMatters: "a key that was made permanent is deleted with its former lease",
  },
  {
    name: "clock-step-unmarked",
    origin: "etcd 6700: leases must run on the monotonic clock",
    file: timestamps,
    find: "return term === this.#term && this.#wallMs - this.#monotonicMs < this.#offsetMs + roundingMs;",
    replace: "return term === this.#term;",
    whyItMatters: "a forward step of the leader's clock ends leases early",
    provokes: ["lease"],
  },
  {
    name: "new-leader-trusts-its-clock",
    origin: "leaders have different clocks, and a clock may be set while its node is down",
    file: timestamps,
    find: "if (clusterVersion < timeStepsVersion || this.#isContinuous(term))",
    replace: "if (clusterVersion < timeStepsVersion || term !== this.#term || this.#isContinuous(term))",
    whyItMatters: "a leader whose clock is ahead of its predecessor's ends leases early",
  },
  {
    name: "elapsed-since-own-entry",
    origin: "elapsed time counts from the last timestamp in the log, whoever created it",
    file: timestamps,
    find: "if (hasTimestamps) this.#previousMs = this.#clock.monotonicMs();",
    replace: "if (hasTimestamps && this.#term < 0) this.#previousMs = this.#clock.monotonicMs();",
    whyItMatters: "a new leader takes a step for time that has passed",
  },
  {
    name: "locks-not-postponed",
    origin: "etcd 7565: a step of the clock must not free a lock",
    file: machine,
    find: "    state.locks.postpone(byMs);\n",
    replace: "",
    whyItMatters: "two clients hold a lock after a step of the clock",
    provokes: ["mutual-exclusion"],
  },
].map((mutant) => ({ ...mutant, focus: "features" }));
