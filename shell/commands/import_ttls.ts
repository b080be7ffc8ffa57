/**
 * Imports keys that expire. TTLs on keys require cluster version 7. If the cluster cannot use that version yet, each
 * such key is instead attached to a lease that is never renewed, so the key still expires. If no lease can be granted
 * either, the key is imported without an expiry time.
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

  /**
   * Starts the puts of a batch. If leases are needed, keys with the same TTL share one, so the batch must not have more
   * keys than a lease can hold.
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
      // Fall back to a lease. The error "invalid" means either that the cluster has no TTLs or that the key itself is
      // invalid. In the second case the put below fails too, and ends the import. `#needsLeases` is set only after that
      // put, so that an invalid key does not keep other keys from getting their TTLs.
      const granting = leases.get(ttlMs) ?? this.#grant(ttlMs, options);
      leases.set(ttlMs, granting);
      await this.#put({ key, value }, await granting, options);
      // On a single cluster, later keys skip the attempt with a TTL. On a sharded store they do not, because its groups
      // are upgraded one by one, and another key's group may already support TTLs.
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
