/**
 * The store's idempotency keys; `raft/rsm/service/idempotency.ts` has the rules. They are charged to the quota, and move
 * with their shard. They expire in plain cluster time, which includes downtime.
 *
 * @module
 */
import { snapshotThresholds } from "../limits.ts";
import { fitsSlab } from "./new_entry.ts";
import { integerCodec } from "./packed/codecs.ts";
import { type ItemCodec, packedMap } from "./packed/packed_map.ts";
import { type Charge, ChargeTotal, idempotencyCharge } from "./table_charges.ts";
import { mixWord } from "../../raft/common/encoding/checksums.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";
import { decodeLatin1 } from "../../raft/common/encoding/latin1.ts";
import {
  expiryOf,
  fingerprintBytes,
  idempotencyTables,
  keyOfExpiry,
  type Recalled,
  recalledFrom,
  sweepDelayMs,
} from "../../raft/rsm/service/idempotency.ts";
import { digestOfRecord, timeOf } from "../../raft/rsm/service/records.ts";
import { Buffer } from "node:buffer";

/** A record as a Latin-1 string. One that is too large for a slab is bytes, so that it is outside the heap too. */
type KeptRecord = string | Uint8Array;

const recordCodec: ItemCodec<KeptRecord> = {
  sizeOf: (record) => typeof record === "string" ? record.length : null,
  write(record, bytes, start) {
    for (let at = 0; at < record.length; at++) bytes[start + at] = (record as string).charCodeAt(at);
  },
  read: ({ bytes }, start, end) => decodeLatin1(bytes, start, end),
};

function textOf(record: KeptRecord): string {
  return typeof record === "string" ? record : decodeLatin1(record, 0, record.length);
}

/** The idempotency keys. Keys and records are Latin-1 strings. */
export class IdempotencyTable {
  /** The expiry time of each key. */
  readonly #byKey = packedMap(integerCodec);
  /** The records by {@link expiryOf}, which is the order of a snapshot. */
  readonly #byExpiry = packedMap(recordCodec);
  /** The digest that `Records` would have for these keys. */
  #digest = 0;
  /** The earliest expiry time. It is cached, because it is read after every command. */
  #firstExpiryMs = Infinity;
  readonly #charge = new ChargeTotal();
  #replacedBytes = 0;

  /** Number of keys. */
  get size(): number {
    return this.#byKey.size;
  }

  /** The memory of the table, which counts towards the store's quota. */
  get charge(): Charge {
    return this.#charge;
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
  recall(key: string, fingerprint: string): Recalled {
    const untilMs = this.#byKey.get(key);
    const record = untilMs === undefined ? undefined : this.#byExpiry.get(expiryOf(key, untilMs));
    return recalledFrom(record && textOf(record), fingerprint);
  }

  /** Stores the record of a new key until `untilMs`. */
  remember(key: string, record: string, untilMs: number): void {
    const expiry = expiryOf(key, untilMs);
    this.#byKey.set(key, Math.ceil(untilMs));
    this.#byExpiry.set(expiry, fitsSlab(record.length) ? record : new Uint8Array(Buffer.from(record, "latin1")));
    this.#account(expiry, record, 1);
    this.#firstExpiryMs = Math.min(this.#firstExpiryMs, untilMs);
  }

  /** Removes up to `limit` expired keys, and returns their number. */
  forgetExpired(nowMs: number, limit: number): number {
    if (nowMs < this.#firstExpiryMs) return 0;
    const due = Iterator.from(this.#byExpiry.range("", expiryOf("", Math.floor(nowMs) + 1))).take(limit).toArray();
    this.#byExpiry.deleteAll(due.map(([expiry]) => expiry));
    for (const [expiry, record] of due) {
      this.#byKey.delete(keyOfExpiry(expiry));
      this.#account(expiry, textOf(record), -1);
    }
    const first = this.#byExpiry.keyAt(0);
    this.#firstExpiryMs = first === undefined ? Infinity : timeOf(first);
    return due.length;
  }

  /** Returns the digest of a state together with this table. An empty table leaves the digest unchanged. */
  digestWith(stateDigest: number): number {
    return this.size === 0 ? stateDigest : mixWord(stateDigest, this.#digest);
  }

  /** Returns the table as it is now, for one snapshot: a list for each frame. */
  freeze(): Iterable<StoredRecord[]> {
    return framesOf(this.#byExpiry.singlePass());
  }

  /** Adds a key from a snapshot. Throws a {@link ShapeError} if the fields are invalid. */
  load({ key, expiresAtMs, record }: StoredRecord): void {
    if (record.length < fingerprintBytes) throw new ShapeError("an idempotency key of the snapshot is malformed");
    const id = decodeLatin1(key, 0, key.length);
    if (this.recall(id, "").kind !== "new") throw new ShapeError("an idempotency key occurs twice");
    this.remember(id, decodeLatin1(record, 0, record.length), expiresAtMs);
  }

  /** Adds a record to the memory and the digest. If `sign` is -1, subtracts it instead. */
  #account(expiry: string, record: string, sign: 1 | -1): void {
    const key = keyOfExpiry(expiry);
    const charge = idempotencyCharge(key, record.length);
    this.#charge.add(charge, sign);
    if (sign === -1) this.#replacedBytes += charge.compact;
    const digest = digestOfRecord(idempotencyTables.results + key, record) + digestOfRecord(expiry, "");
    this.#digest = (this.#digest + sign * digest) | 0;
  }
}

/** An idempotency key in a snapshot. */
export interface StoredRecord {
  readonly key: Uint8Array;
  readonly expiresAtMs: number;
  readonly record: Uint8Array;
}

function* framesOf(records: Iterable<readonly [expiry: string, record: KeptRecord]>): IterableIterator<StoredRecord[]> {
  let rows: StoredRecord[] = [];
  let bytes = 0;
  for (const [expiry, kept] of records) {
    const key = keyOfExpiry(expiry);
    const record = textOf(kept);
    rows.push({ key: Buffer.from(key, "latin1"), expiresAtMs: timeOf(expiry), record: Buffer.from(record, "latin1") });
    bytes += key.length + record.length;
    if (bytes < snapshotThresholds.frameBytes) continue;
    yield rows;
    rows = [];
    bytes = 0;
  }
  if (rows.length > 0) yield rows;
}
