/**
 * Bugs in the handling of clock steps, which are sudden jumps of a wall clock.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const timestamps = "raft/node/timestamps.ts";

/** The lock scenario exposes these mutants, except for those whose `focus` names another kind of run. */
export const clockStepMutants: readonly Mutant[] = ([
  {
    name: "clock-step-unmarked",
    origin: "etcd 6700: leases must run on the monotonic clock",
    file: timestamps,
    find: "return term === this.#term && this.#wallMs - this.#monotonicMs < this.#offsetMs + roundingMs;",
    replace: "return term === this.#term;",
    whyItMatters: "a forward step of the leader's clock ends leases early",
  },
  {
    name: "new-leader-trusts-its-clock",
    origin: "leaders have different clocks, and a clock may be set while its node is down",
    file: timestamps,
    find: "if (clusterVersion < timeStepsSince || this.#isContinuous(term))",
    replace: "if (clusterVersion < timeStepsSince || term !== this.#term || this.#isContinuous(term))",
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
    file: "kv/machine/machine.ts",
    find: "    state.locks.postpone(byMs);\n",
    replace: "",
    whyItMatters: "two clients hold a lock after a step of the clock",
    provokes: ["mutual-exclusion"],
  },
  {
    name: "waiters-not-postponed",
    origin: "a waiter's lease is measured like a holder's",
    file: "kv/state/locks.ts",
    find: "    this.#offsetMs += byMs;\n",
    replace: "    this.#offsetMs += byMs;\n    for (const { name, waiters } of this.#queues.values()) {\n" +
      "      for (const waiter of waiters.values()) this.#setWaiter(name, later(waiter, -byMs));\n    }\n",
    whyItMatters: "waiters lose their place in the queue after a step of the clock",
  },
  {
    name: "leases-not-postponed",
    origin: "etcd 9768: a step of the clock must not delete keys",
    file: "kv/machine/machine.ts",
    find: "    state.leases.postpone(byMs);\n",
    replace: "",
    whyItMatters: "keys are deleted while their lease is held",
    focus: "features",
  },
] satisfies Mutant[]).map((mutant) => ({ focus: "locks", ...mutant }));
