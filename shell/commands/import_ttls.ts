/**
 * Imports keys that expire. A cluster that cannot use cluster version 7 has no TTLs for keys, so there they get leases
 * that no program renews.
 *
 * @module
 */
import { Clerk, ClerkError, type ShardClerk } from "../../mod.ts";
import { maxTtlMs, minTtlMs } from "../../kv/internal.ts";
import type { CallOptions } from "../common/session.ts";
import type { ImportedKey } from "./import_formats.ts";

/** Puts the keys of one import, with their TTLs. */
export class ImportTtls {
  readonly #clerk: Clerk | ShardClerk;
  #needsLeases = false;
  #expiring = 0;
  #permanent = 0;

  constructor(clerk: Clerk | ShardClerk) {
    this.#clerk = clerk;
  }

  /** Notes for the user about the keys that expire. */
  get remarks(): readonly string[] {
    return [
      ...this.#expiring > 0 ? [`Keys that expire: ${this.#expiring}`] : [],
      ...this.#permanent > 0
        ? [`Keys that no longer expire, because the cluster needs an upgrade for their TTLs: ${this.#permanent}`]
        : [],
    ];
  }

  /** Starts the puts of a batch, which must fit into one lease. */
  putAll(batch: readonly ImportedKey[], options: CallOptions): Promise<unknown>[] {
    const leases = new Map<number, Promise<number | null>>();
    return batch.map(async ({ key, value, ttlMs }) => {
      if (ttlMs === undefined) return await this.#clerk.put(key, value, options);
      if (
        !this.#needsLeases && await this.#clerk.put(key, value, { ...options, ttlMs }).catch(nullIf("invalid")) !== null
      ) {
        return void this.#expiring++;
      }
      // If the key itself is invalid, the next put fails too, and ends the import. Other keys must still get their TTLs.
      const granting = leases.get(ttlMs) ?? this.#grant(ttlMs, options);
      leases.set(ttlMs, granting);
      await this.#put({ key, value }, await granting, options);
      // The groups of a sharded store are upgraded one by one, so another key may still get its TTL.
      this.#needsLeases = this.#clerk instanceof Clerk;
    });
  }

  /** Returns null if this client cannot have such a lease, or none that outlasts it. */
  async #grant(ttlMs: number, options: CallOptions): Promise<number | null> {
    if (!(this.#clerk instanceof Clerk) || ttlMs > maxTtlMs) return null;
    return await this.#clerk.grantLease(Math.max(minTtlMs, ttlMs), options).catch(nullIf("forbidden"));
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
