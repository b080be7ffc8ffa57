/**
 * Bugs in leases: expiry, attached keys and snapshots.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const leases = "kv/state/leases.ts";
const machine = "kv/machine/machine.ts";

/** Runs with the focus "features" expose all of these mutants. */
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
    find: "apply: (state, it) => withLifetime(state, it.key, permanent, state.store.put(it.key, it.value)),",
    replace: "apply: ({ store }, it) => store.put(it.key, it.value),",
    whyItMatters: "a key that was made permanent is deleted with its former lease",
  },
].map((mutant) => ({ ...mutant, focus: "features" }));
