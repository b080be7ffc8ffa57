/**
 * Mistakes in leases: when they end, what goes with them, and what comes back.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const leases = "kv/state/leases.ts";
const machine = "kv/machine/machine.ts";

/** All of them show where clients of single features are. */
export const leaseMutants: readonly Mutant[] = [
  {
    name: "lease-ends-without-its-keys",
    origin: "Gray and Cheriton 1989: a lease's end takes away what was given under it",
    file: "kv/operations/leases.ts",
    find: "    for (const key of keys) state.store.delete(key);\n    return keys.length + ",
    replace: "    return keys.length + ",
    whyItMatters: "a member that died is listed for ever",
  },
  {
    name: "lease-kept-alive-after-its-end",
    origin: "whether a lease has ended is decided by cluster time, not by who comes first",
    file: leases,
    find: "const lease = this.#alive(id, nowMs);\n    if (lease === null) return false;",
    replace: "const lease = this.#leases.get(id) ?? null;\n    if (lease === null) return false;",
    whyItMatters: "a lease that was seen to be over comes back",
    provokes: ["lease"],
  },
  {
    name: "leases-lost-on-restore",
    origin: "whatever decides about results belongs into the snapshot",
    file: machine,
    find: "Object.assign(this.#state, restored,",
    replace: "Object.assign(this.#state, restored, { leases: new LeaseTable(this.#options) },",
    whyItMatters: "a replica that starts from a snapshot refuses leases that the others renew",
  },
  {
    name: "leases-ended-only-once",
    origin: "the leader must see to it that leases end, whatever became of its last attempt",
    file: "kv/server/leader_tasks.ts",
    find: "      this.#isProposing = false;\n",
    replace: "",
    whyItMatters: "keys outlive their leases until there is another leader",
    provokes: ["lease"],
  },
  {
    name: "put-leaves-the-lease",
    origin: "etcd: a put without a lease takes the key from the one it had",
    file: "kv/operations/keys.ts",
    find: "apply: (state, it) => withLease(state, it.key, 0, state.store.put(it.key, it.value)),",
    replace: "apply: ({ store }, it) => store.put(it.key, it.value),",
    whyItMatters: "a key that was made permanent goes with a lease that it no longer has",
  },
].map((mutant) => ({ ...mutant, focus: "features" }));
