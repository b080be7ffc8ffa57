/**
 * The expiry times of the keys that were put with a TTL.
 *
 * Invariants:
 * 1. **Only the log deletes a key.** A key stays readable and writable until an `expireKeys` command deletes it, so
 *    reads, transactions and watches agree on when it was deleted. A key may therefore outlive its TTL.
 * 2. **No key is deleted early.** A command deletes only keys whose expiry time has been reached in cluster time.
 *    (Cluster time is the timestamp that log entries carry.) When cluster time jumps forward, all expiry times in this
 *    table are postponed by the size of the jump. Leases are postponed in the same way.
 * 3. **A key in this table exists, and has no lease.** Every operation that deletes a key or replaces its value also
 *    removes or replaces its expiry time (`kv/operations/lifetime.ts`). So an old TTL never deletes a new value.
 *    `append` and `increment` keep the TTL.
 * 4. **The order of deletion depends only on replicated content**: by expiry time, then by key. {@link ExpiryTable}
 *    stores the times relative to an offset. A restore from a snapshot changes that offset, but not the order.
 * 5. **No operation takes time in proportion to the table's size.** A write is O(log n), `postpone` and `freeze` are
 *    O(1), and each `expireKeys` command carries a limit on the number of keys that it deletes.
 * 6. **Every key in this table is charged** to the quota (`memory.ts`).
 *
 * @module
 */
import { expiryMemory } from "./memory.ts";
import { OrderedMap } from "../../raft/collections/ordered_map.ts";

/** An immutable view of an {@link ExpiryTable}. */
export interface FrozenExpiries {
  /** Number of keys that have a TTL. */
  readonly size: number;
  /** See {@link ExpiryTable.expiryOf}. */
  expiryOf(key: string): number;
}

/**
 * Number of characters that encode the time at the start of a {@link queueEntry}. Each character has a code below 256,
 * so that V8 can store the string with one byte per character.
 */
const timeLength = 7;

/** Returns a string that sorts by time, then by key. */
function queueEntry(storedMs: number, key: string): string {
  const [high, low] = [Math.floor(storedMs / 2 ** 24), storedMs % 2 ** 24];
  const byte = 0xff;
  return String.fromCharCode(
    high >>> 24,
    high >>> 16 & byte,
    high >>> 8 & byte,
    high & byte,
    low >>> 16,
    low >>> 8 & byte,
    low & byte,
  ) + key;
}

/** The keys that have a TTL. */
export class ExpiryTable {
  /** Maps each key to its *stored time*, which is its expiry time minus `#offsetMs`. */
  readonly #byKey = new OrderedMap<number>();
  /** Maps the {@link queueEntry} of each key to its stored time. */
  readonly #queue = new OrderedMap<number>();
  /**
   * A key expires at its stored time plus this offset. The offset is the sum of the jumps passed to {@link postpone},
   * so it never exceeds cluster time. Stored times are therefore positive.
   */
  #offsetMs = 0;
  /** A lower bound on the earliest stored time. */
  #firstStoredMs = Infinity;
  #memoryBytes = 0;

  /** Number of keys that have a TTL. */
  get size(): number {
    return this.#byKey.size;
  }

  /** The memory of the table, which counts towards the store's quota. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** Returns the cluster time at which a key expires, or 0 if it has no TTL. */
  expiryOf(key: string): number {
    const storedMs = this.#byKey.size === 0 ? undefined : this.#byKey.get(key);
    return storedMs === undefined ? 0 : storedMs + this.#offsetMs;
  }

  /** Sets the cluster time at which a key expires. If `expiresAtMs` is 0, removes the key's TTL. */
  set(key: string, expiresAtMs: number): void {
    const storedMs = expiresAtMs - this.#offsetMs;
    const beforeMs = expiresAtMs === 0 ? this.#byKey.delete(key) : this.#byKey.set(key, storedMs);
    if (beforeMs !== undefined) {
      this.#queue.delete(queueEntry(beforeMs, key));
      this.#memoryBytes -= expiryMemory(key);
    }
    if (expiresAtMs === 0) return;
    this.#queue.set(queueEntry(storedMs, key), storedMs);
    this.#memoryBytes += expiryMemory(key);
    this.#firstStoredMs = Math.min(this.#firstStoredMs, storedMs);
  }

  /** Returns the first `limit` keys that have expired by this cluster time, earliest first. */
  expired(nowMs: number, limit: number): string[] {
    const keys: string[] = [];
    if (nowMs < this.#firstStoredMs + this.#offsetMs) return keys;
    for (const [entry, storedMs] of this.#queue.range()) {
      if (keys.length >= limit || nowMs < storedMs + this.#offsetMs) break;
      keys.push(entry.slice(timeLength));
    }
    return keys;
  }

  /**
   * Returns a lower bound on the next expiry time. Infinity means that no key has a TTL. If the result is `nowMs` or
   * earlier, it is exact: a key has expired at that time.
   */
  nextExpiryMs(nowMs: number): number {
    if (nowMs >= this.#firstStoredMs + this.#offsetMs) {
      const [first] = this.#queue.range();
      this.#firstStoredMs = first?.[1] ?? Infinity;
    }
    return this.#firstStoredMs + this.#offsetMs;
  }

  /** Moves every expiry time `byMs` later, because cluster time has jumped by that much. */
  postpone(byMs: number): void {
    this.#offsetMs += byMs;
  }

  /** Returns an immutable view. */
  freeze(): FrozenExpiries {
    const [byKey, offsetMs] = [this.#byKey.snapshotView(), this.#offsetMs];
    return {
      size: byKey.size,
      expiryOf(key) {
        const storedMs = byKey.get(key);
        return storedMs === undefined ? 0 : storedMs + offsetMs;
      },
    };
  }
}

/**
 * Returns the time until an expiry, in milliseconds. It is at least 1, because a key that is past its expiry time still
 * exists until a command deletes it.
 */
export function remainingMsOf(expiresAtMs: number, nowMs: number): number {
  return Math.max(1, expiresAtMs - nowMs);
}
