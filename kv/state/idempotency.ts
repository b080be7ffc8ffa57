/**
 * The store's idempotency keys; `raft/rsm/service/idempotency.ts` has the rules. They are charged to the quota, and move
 * with their shard. They expire in plain cluster time, which includes downtime.
 *
 * @module
 */
import { idempotencyOverheadBytes, snapshotThresholds } from "../limits.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";
import { decodeLatin1 } from "../../raft/common/encoding/latin1.ts";
import {
  fingerprintBytes,
  forgetExpired,
  idempotencyTables,
  keyOfExpiry,
  recall,
  remember,
  sweepDelayMs,
} from "../../raft/rsm/service/idempotency.ts";
import { Records, timeOf } from "../../raft/rsm/service/records.ts";
import { Buffer } from "node:buffer";

const { results, expiries } = idempotencyTables;

/** Returns the charge for an idempotency key whose record has `recordBytes`. */
export function idempotencyMemory(key: string, recordBytes: number): number {
  return 2 * key.length + recordBytes + idempotencyOverheadBytes;
}

/** The idempotency keys. Keys and records are Latin-1 strings. */
export class IdempotencyTable {
  readonly #records = new Records();
  /** The earliest expiry time. It is cached, because it is read after every command. */
  #firstExpiryMs = Infinity;
  #memoryBytes = 0;
  #replacedBytes = 0;

  /** Number of keys. */
  get size(): number {
    return this.#records.count(results);
  }

  /** The memory of the table, which counts towards the store's quota. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** The memory of all records that have expired so far. A view may still keep them. */
  get replacedBytes(): number {
    return this.#replacedBytes;
  }

  /** The cluster time at which the leader should remove expired keys; Infinity if there are no keys. */
  get nextSweepMs(): number {
    return this.#firstExpiryMs + sweepDelayMs;
  }

  /** Returns what is known about a key, given the fingerprint of the request that uses it now. */
  recall(key: string, fingerprint: string): ReturnType<typeof recall> {
    return recall(this.#records, key, fingerprint);
  }

  /** Stores the record of a new key until `untilMs`. */
  remember(key: string, record: string, untilMs: number): void {
    remember(this.#records, key, record, untilMs);
    this.#memoryBytes += idempotencyMemory(key, record.length);
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, untilMs);
  }

  /** Removes up to `limit` expired keys, and returns their number. */
  forgetExpired(nowMs: number, limit: number): number {
    if (nowMs < this.#firstExpiryMs) return 0;
    const records = this.#records;
    for (const key of records.due(expiries, nowMs, limit).map(keyOfExpiry)) {
      const bytes = idempotencyMemory(key, records.get(results + key)?.length ?? 0);
      this.#memoryBytes -= bytes;
      this.#replacedBytes += bytes;
    }
    const count = forgetExpired(records, nowMs, limit);
    const [first] = records.records(expiries);
    this.#firstExpiryMs = first === undefined ? Infinity : timeOf(first[0]);
    return count;
  }

  /** Returns the digest of a state together with this table. An empty table leaves the digest unchanged. */
  digestWith(stateDigest: number): number {
    return this.#records.digestWith(stateDigest);
  }

  /** Returns the table as it is now, for a snapshot: one list for each frame. */
  freeze(): Iterable<StoredRecord[]> {
    return framesOf(this.#records.view());
  }

  /** Adds a key from a snapshot. Throws a {@link ShapeError} if the fields are invalid. */
  load({ key, expiresAtMs, record }: StoredRecord): void {
    if (record.length < fingerprintBytes) throw new ShapeError("an idempotency key of the snapshot is malformed");
    const id = decodeLatin1(key, 0, key.length);
    if (this.recall(id, "").kind !== "new") throw new ShapeError("an idempotency key occurs twice");
    this.remember(id, decodeLatin1(record, 0, record.length), expiresAtMs);
  }
}

/** An idempotency key in a snapshot. */
export interface StoredRecord {
  readonly key: Uint8Array;
  readonly expiresAtMs: number;
  readonly record: Uint8Array;
}

function* framesOf(records: ReturnType<Records["view"]>): IterableIterator<StoredRecord[]> {
  let rows: StoredRecord[] = [];
  let bytes = 0;
  for (const [expiry] of records.range(expiries)) {
    const key = keyOfExpiry(expiry);
    const record = records.get(results + key) ?? "";
    rows.push({ key: Buffer.from(key, "latin1"), expiresAtMs: timeOf(expiry), record: Buffer.from(record, "latin1") });
    bytes += key.length + record.length;
    if (bytes < snapshotThresholds.frameBytes) continue;
    yield rows;
    rows = [];
    bytes = 0;
  }
  if (rows.length > 0) yield rows;
}
