/**
 * Leases for imported keys that had a lease when they were exported. No program renews these leases, so the keys expire
 * unless their owners write them again.
 *
 * @module
 */
import { Clerk, ClerkError, type ShardClerk } from "../../mod.ts";
import type { CallOptions } from "../common/session.ts";
import type { ImportedKey } from "./import_formats.ts";

/** Puts the keys of one import, and attaches those with a TTL to new leases. */
export class ImportLeases {
  readonly #clerk: Clerk | ShardClerk;
  #expiring = 0;
  #permanent = 0;

  constructor(clerk: Clerk | ShardClerk) {
    this.#clerk = clerk;
  }

  /** Notes for the user about the keys that had a lease. */
  get remarks(): readonly string[] {
    const reason = this.#clerk instanceof Clerk ? "the token cannot grant leases" : "the store is sharded";
    return [
      ...this.#expiring > 0 ? [`Keys that had a lease and expire after its TTL: ${this.#expiring}`] : [],
      ...this.#permanent > 0
        ? [`Keys that lost their lease and no longer expire, as ${reason}: ${this.#permanent}`]
        : [],
    ];
  }

  /** Starts the puts of a batch, which must fit into one lease. Keys with the same TTL share a lease. */
  putAll(batch: readonly ImportedKey[], options: CallOptions): Promise<unknown>[] {
    const leases = new Map<number, Promise<number | null>>();
    return batch.map(({ key, value, ttlMs }) => {
      if (ttlMs === undefined) return this.#clerk.put(key, value, options);
      const granting = leases.get(ttlMs) ?? this.#grant(ttlMs, options);
      leases.set(ttlMs, granting);
      return granting.then((lease) => this.#put({ key, value }, lease, options));
    });
  }

  /** Returns null if this client cannot have a lease that outlasts it. */
  async #grant(ttlMs: number, options: CallOptions): Promise<number | null> {
    if (!(this.#clerk instanceof Clerk)) return null;
    return await this.#clerk.grantLease(ttlMs, options).catch(nullIf("forbidden"));
  }

  async #put({ key, value }: ImportedKey, lease: number | null, options: CallOptions): Promise<void> {
    if (lease === null) {
      await this.#clerk.put(key, value, options);
      this.#permanent++;
    } else {
      // If a short lease has already expired, so has the key.
      await this.#clerk.put(key, value, { ...options, lease }).catch(nullIf("unknownLease"));
      this.#expiring++;
    }
  }
}

/** Returns a rejection handler that turns errors with this code into null. */
function nullIf(code: ClerkError["code"]): (error: unknown) => null {
  return (error) => {
    if (error instanceof ClerkError && error.code === code) return null;
    throw error;
  };
}
