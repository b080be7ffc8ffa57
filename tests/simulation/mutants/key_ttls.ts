/**
 * Bugs in keys with a TTL; see the invariants in `kv/state/expiries.ts`.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const expiries = "kv/state/expiries.ts";

/** The operations scenario exposes all of these mutants. */
export const keyTtlMutants: readonly Mutant[] = [
  {
    name: "put-leaves-the-ttl",
    origin: "Redis: a SET without an expiry discards the key's TTL",
    file: "kv/operations/lifetime.ts",
    find: "if (expiresAtMs !== 0 || expiries.size > 0) expiries",
    replace: "if (expiresAtMs !== 0) expiries",
    whyItMatters: "a key that was made permanent is deleted at the end of its former TTL",
  },
  {
    name: "former-ttl-stays-queued",
    origin: "an old TTL never deletes a new value",
    file: expiries,
    find: "      this.#queue.delete(beforeMs, key);\n",
    replace: "      if (expiresAtMs === 0) this.#queue.delete(beforeMs, key);\n",
    whyItMatters: "a session that was extended ends at its original time",
  },
  {
    name: "ttls-lost-on-restore",
    origin: "all state that affects results belongs in the snapshot",
    file: "kv/machine/snapshot.ts",
    find: "    if (expiresAtMs !== 0) this.#expiries.set(key, expiresAtMs);\n",
    replace: "",
    whyItMatters: "keys become permanent on a replica that starts from a snapshot",
  },
  {
    name: "expired-keys-never-deleted",
    origin: "keys expire even if no client writes",
    file: "kv/machine/expiry.ts",
    find: "expiries.countExpired(nowMs)); left > 0;",
    replace: "0); left > 0;",
    whyItMatters: "expired keys stay forever",
  },
].map((mutant) => ({ ...mutant, focus: "operations" }));
