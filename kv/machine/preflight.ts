/**
 * What a node checks before it serves a call to the store.
 *
 * @module
 */
import { maxDeletedKeys } from "../limits.ts";
import { type Operation, stepsOf, unwrapped } from "../operations/mod.ts";
import type { KvQuery, ReadableState } from "../operations/queries.ts";
import { kvProtocol } from "../protocol.ts";
import type { Preflight } from "../../raft/service/served_machine.ts";

/** See {@link Preflight}. */
export class KvPreflight implements Preflight<Operation, KvQuery> {
  readonly #state: ReadableState & { idleAtMs: number };
  #term = 0;
  /** The time of the first call in `#term`. */
  #resumedAtMs = 0;

  constructor(state: ReadableState & { idleAtMs: number }) {
    this.#state = state;
  }

  /** See {@link Preflight}. */
  costOf(command: Operation): number {
    const operation = unwrapped(command);
    const { leases, table, clusterTimeMs } = this.#state;
    switch (operation.kind) {
      case "revokeLease":
        // A lease that is not known yet may be filled by entries that are in flight.
        return leases.alive(operation.lease, clusterTimeMs)?.keyCount ?? maxDeletedKeys;
      case "deletePrefix":
        return operation.limit;
      case "expireLeases":
        return maxDeletedKeys;
      case "txn":
        return stepsOf(operation).reduce((sum, step) => sum + (step.kind === "range" ? step.limit : 0), 0);
      case "connectWrite":
        return Math.min(table.expiryBatch, table.countExpired(this.#state.ttlNowMs));
      default:
        return 0;
    }
  }

  /** See {@link Preflight}. */
  noteIdle(): void {
    if (this.#state.expiries.size > 0) this.#state.idleAtMs = this.#state.ttlNowMs;
  }

  /**
   * After a restart, a restore or a shard move, only the wall clock shows which keys have expired meanwhile. It may be
   * unchecked, so it must not hide them. Calls that could see such a key wait until the leader has deleted it.
   */
  withholds(item: Operation | KvQuery, term: number): boolean {
    const { expiries } = this.#state;
    if (term !== this.#term) [this.#term, this.#resumedAtMs] = [term, this.#state.ttlNowMs];
    if (expiries.nextExpiryMs(this.#resumedAtMs) > this.#resumedAtMs) return false;
    // The clock may have been set back since.
    const expiredByMs = this.#resumedAtMs = Math.min(this.#resumedAtMs, this.#state.ttlNowMs);
    // Lock names are no keys, and a watch reads only the history.
    if ("name" in (item.kind === "idempotent" ? unwrapped(item) : item) || item.kind === "watch") return false;
    return kvProtocol.scopeOf?.(item).some((prefix) => expiries.mayHaveExpired(prefix, expiredByMs)) ?? false;
  }
}
