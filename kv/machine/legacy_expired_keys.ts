/**
 * Hides expired keys below cluster version 9, where a key is served until the leader has deleted it. After a restart, a
 * restore or a shard move, that can be long after its expiry. So calls that could see such a key wait for the deletion.
 *
 * @module
 */
import { type Operation, unwrapped } from "../operations/mod.ts";
import { isWatchQuery, type KvQuery, type ReadableState } from "../operations/queries.ts";
import { kvProtocol } from "../protocol.ts";
import { exactExpirySince } from "../version.ts";

/** Finds the calls that could see a key that expired before this node began to serve in the current term. */
export class ExpiredKeyGuard {
  readonly #state: ReadableState;
  #term = 0;
  /** The time of the first call in `#term`. */
  #resumedAtMs = 0;

  constructor(state: ReadableState) {
    this.#state = state;
  }

  /** Whether a call must wait. Always false from cluster version 9 on. */
  withholds(item: Operation | KvQuery, term: number): boolean {
    const { expiries, cluster } = this.#state;
    if (cluster.clusterVersion() >= exactExpirySince) return false;
    if (term !== this.#term) {
      this.#term = term;
      this.#resumedAtMs = this.#state.ttlNowMs;
    }
    if (expiries.nextExpiryMs(this.#resumedAtMs) > this.#resumedAtMs) return false;
    // The clock may have been set back since.
    this.#resumedAtMs = Math.min(this.#resumedAtMs, this.#state.ttlNowMs);
    if (!seesKeys(item)) return false;
    const prefixes = kvProtocol.scopeOf?.(item) ?? [];
    return prefixes.some((prefix) => expiries.mayHaveExpired(prefix, this.#resumedAtMs));
  }
}

/** Lock names are not keys, and a watch reads only the history. */
function seesKeys(item: Operation | KvQuery): boolean {
  const inner = item.kind === "idempotent" ? unwrapped(item) : item;
  return !("name" in inner) && !isWatchQuery(item);
}
