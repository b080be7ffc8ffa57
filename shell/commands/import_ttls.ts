/**
 * Imports keys that expire. Such a key is normally put with a TTL, which requires cluster version 7. If the cluster
 * cannot use that version yet, the key is attached to a lease. The lease is never renewed, so the key still expires. If
 * no lease can be granted either, the key is imported without an expiry time.
 *
 * @module
 */
import type { ShardClerk } from "../../mod.ts";
import { Clerk, ClerkError, maxTtlMs, minTtlMs } from "../../kv/internal.ts";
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

  /**
   * Starts the puts of a batch. If the import falls back to leases, keys with the same TTL share one lease. The batch
   * must therefore not exceed the maximum number of keys per lease.
   */
  putAll(batch: readonly ImportedKey[], options: CallOptions): Promise<unknown>[] {
    const leases = new Map<number, Promise<number | null>>();
    return batch.map(async ({ key, value, ttlMs }) => {
      if (ttlMs === undefined) return await this.#clerk.put(key, value, options);
      if (
        !this.#needsLeases && await this.#clerk.put(key, value, { ...options, ttlMs }).catch(nullIf("invalid")) !== null
      ) {
        return void this.#expiring++;
      }
      // Fall back to a lease. The error "invalid" means either that the cluster does not support TTLs or that the key
      // itself is invalid. If the key is invalid, the put below fails too, and ends the import. So only a successful
      // put proves that TTLs are unsupported, and `#needsLeases` is set only after the put has succeeded.
      const granting = leases.get(ttlMs) ?? this.#grant(ttlMs, options);
      leases.set(ttlMs, granting);
      await this.#put({ key, value }, await granting, options);
      // On a single cluster, later keys use leases right away. On a sharded store, each key is still tried with a TTL
      // first. The store's replica groups are upgraded one by one, so another key's group may already support TTLs.
      this.#needsLeases = this.#clerk instanceof Clerk;
    });
  }

  /**
   * Grants a lease and returns its id. Returns null if the TTL exceeds the maximum for leases, or if the client is not
   * permitted to grant leases. Also returns null for a sharded store, where a lease would end when this client exits.
   */
  async #grant(ttlMs: number, options: CallOptions): Promise<number | null> {
    if (!(this.#clerk instanceof Clerk) || ttlMs > maxTtlMs) return null;
    return await this.#clerk.grantLease(Math.max(minTtlMs, ttlMs), options).catch(nullIf("forbidden"));
  }

  async #put({ key, value }: ImportedKey, lease: number | null, options: CallOptions): Promise<void> {
    if (lease === null) {
      await this.#clerk.put(key, value, options);
      this.#permanent++;
    } else {
      // A short lease may expire before the put. The key would then have expired too, so "unknownLease" is ignored.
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
