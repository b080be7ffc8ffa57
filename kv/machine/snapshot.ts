/**
 * The snapshot format of the store. Equal states produce identical bytes.
 *
 * A snapshot is a sequence of frames (see `raft/common/encoding/snapshot_frames.ts`). Each frame holds one CBOR value, its
 * *item*. An *entry* is a key with its version and value. The frames come in this order:
 *
 * | frame | item |
 * |---|---|
 * | first, exactly one | `["balsa-kv", version]`; the format version is 4 |
 * | entries, any number | `[1, [key, version, value, key, version, value, …]]`: keys ascending over the whole snapshot |
 * | expiries, one directly before each frame of entries that has a key with a TTL | `[8, [expiresAtMs, …], clusterTimeMs]`: one expiry time per entry of the next frame, 0 for a key without a TTL |
 * | locks, any number | `[4, [name, token, leaseMs, expiresAtMs, …], queue]`: names ascending over the whole snapshot; `queue` is optional |
 * | leases, any number | `[5, [lease, ttlMs, expiresAtMs, …]]`: ids ascending over the whole snapshot |
 * | attachments, any number | `[6, [key, lease, …]]`: the keys that are attached to leases, ascending over the whole snapshot |
 * | idempotency keys, any number; since cluster version 8 | `[9, [key, expiresAtMs, record, …]]`; see `kv/state/idempotency.ts` |
 * | last, exactly one | `[3, keys, hash, locks, index, clusterTimeMs, leases, attachments, quota, deletedVersion, countsMemory]`: `keys`, `locks`, `leases` and `attachments` are counts |
 *
 * The keys written through `Deno.openKv` are in a separate table. Unless it is empty, that table follows these frames
 * (see `kv/state/open_kv/snapshot.ts`).
 *
 * A frame of locks has at most one `queue`, which belongs to its last lock. A lock needs a `queue` if it has waiters,
 * or if its holder acquired it by waiting in the queue. Such a lock therefore ends its frame. `queue` is
 * `[the holder's ticket or 0, ticket, leaseMs, expiresAtMs, …]`, with three fields per waiter. A ticket is the number
 * that identifies a waiter; tickets are ascending. Releases that predate cluster version 7 ignore `queue`, so they can
 * still open backups and receive shards from newer releases.
 *
 * Releases that predate cluster version 7 refuse to restore a snapshot that has a frame of expiries. This is intended:
 * if they ignored the frame, keys with a TTL would never expire.
 *
 * A string value is a CBOR text string, and a binary value is a byte string. `hash` is `Store.hash()`. `index` and
 * `clusterTimeMs` are the sequence number and the timestamp of the last command, and are 0 if no command was executed.
 * `quota` is `Store.quotaBytes`. `deletedVersion` is the highest version of any deleted key, or null until monotonic
 * key versions are enabled. `countsMemory` is `Store.countsMemory`. These last three fields are optional: trailing
 * fields that still have their initial values are omitted. Older releases ignore the fields that they do not know, so
 * they can open new backups. Frames are about 64 KiB.
 *
 * The reader accepts chunks of any size. It rejects anything that the writer would not have written. The only exception
 * is the size of frames, which may differ. The storage layer uses checksums to detect corrupt bytes. The hash detects a
 * snapshot whose bytes are intact but whose contents are wrong.
 *
 * @module
 */
import { type OpenKvEntry, OpenKvEntryReader } from "../state/open_kv/snapshot.ts";
import { maxStoreBytes, snapshotThresholds as thresholds } from "../limits.ts";
import { ExpiryTable, type FrozenExpiries, remainingMsOf } from "../state/expiries.ts";
import { IdempotencyTable } from "../state/idempotency.ts";
import { type FrozenLeases, LeaseTable, type LeaseTableOptions } from "../state/leases.ts";
import { type FrozenLock, LockTable, type LockTableOptions, type LockWaiter } from "../state/locks.ts";
import { Store, type StoreEntry, type StoreOptions } from "../state/store.ts";
import type { SnapshotEntry } from "../operations/answers.ts";
import { key as keyLimits, value as valueLimits } from "../operations/operation.ts";
import type { Value } from "../values.ts";
import { idempotencyKeysSince, keyTtlsSince } from "../version.ts";
import type { SinglePass } from "../../raft/common/collections/ordered_map.ts";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import {
  arrayFrom,
  booleanFrom,
  counterFrom,
  formatValue,
  integerFrom,
  ShapeError,
  type TextLimits,
  textProblem,
  valueProblem,
} from "../../raft/common/encoding/fields.ts";
import { endFrame, frameOf, FrameReader } from "../../raft/common/encoding/snapshot_frames.ts";

const magic = "balsa-kv";
const formatVersion = 4;
const entriesFrame = 1;
const lastFrame = 3;
const locksFrame = 4;
export const leasesFrame = 5;
export const attachmentsFrame = 6;
/** Occurs only in partial snapshots; see {@link excerptSlices}. */
const ttlsFrame = 7;
const expiriesFrame = 8;
const idempotencyFrame = 9;

/** A point-in-time view of the state to write into a snapshot. */
interface FrozenState {
  readonly entries: SinglePass<StoreEntry>;
  /** See `LockTable.freeze`. */
  readonly locks: Iterable<FrozenLock>;
  /** See `LeaseTable.freeze`. */
  readonly leases: FrozenLeases;
  /** See `ExpiryTable.freeze`. */
  readonly expiries: FrozenExpiries;
  /** See `IdempotencyTable.freeze`. */
  readonly idempotency: Iterable<CborValue[]>;
  /** See `Store.hash`. */
  readonly hash: string;
  /** See `Store.quotaBytes`. */
  readonly quotaBytes: number;
  /** See `Store.deletedVersion`; null unless monotonic key versions are enabled. */
  readonly deletedVersion: number | null;
  /** See `Store.countsMemory`. */
  readonly countsMemory: boolean;
  /** Sequence number of the last command, or 0 if no command has been executed. */
  readonly index: number;
  /** Cluster time of the last command, or 0 if no command has been executed. */
  readonly clusterTimeMs: number;
}

/** The state that was read from a snapshot. */
interface RestoredState {
  readonly store: Store;
  readonly locks: LockTable;
  readonly leases: LeaseTable;
  readonly expiries: ExpiryTable;
  readonly idempotency: IdempotencyTable;
  /** Sequence number of the last command. */
  readonly index: number;
  /** Cluster time of the last command. */
  readonly clusterTimeMs: number;
}

/** Yields the frames of a snapshot. Each frame takes about a millisecond to encode. */
export function* snapshotSlices(state: FrozenState): IterableIterator<Uint8Array> {
  const writer = new CborWriter(2 * thresholds.frameBytes);
  const frame = (item: CborValue): Uint8Array => frameOf(writer, () => writer.value(item));
  yield frame([magic, formatVersion]);
  yield* entrySlices(writer, state.entries, (batch) => {
    const times = state.expiries.size === 0 ? [] : batch.map(([key]) => state.expiries.expiryOf(key));
    return times.some((timeMs) => timeMs !== 0) ? [expiriesFrame, times, state.clusterTimeMs] : null;
  });
  const locks = yield* lockSlices(frame, state.locks);
  yield* leaseSlices(frame, state.leases);
  for (const fields of state.idempotency) yield frame([idempotencyFrame, fields]);
  const { entries, hash, index, clusterTimeMs, leases, quotaBytes, deletedVersion, countsMemory } = state;
  const last = [
    lastFrame,
    entries.size,
    hash,
    locks,
    index,
    clusterTimeMs,
    leases.numbers.length / 3,
    leases.byKey.size,
  ];
  if (countsMemory) yield frame([...last, quotaBytes, deletedVersion, true]);
  else if (deletedVersion !== null) yield frame([...last, quotaBytes, deletedVersion]);
  else yield frame(quotaBytes === maxStoreBytes ? last : [...last, quotaBytes]);
  yield endFrame;
}

/**
 * Yields a partial snapshot for {@link entriesIn}. It consists of the header, the entry frames, and `[3, keys]` as the
 * last frame. If an entry frame has keys with a TTL or a lease, the frame `[7, [key, ttlMs, …]]` precedes it. Earlier
 * releases skip frames of that kind.
 */
export function* excerptSlices(
  entries: SinglePass<StoreEntry>,
  { numbers, byKey }: FrozenLeases,
  expiries: FrozenExpiries,
  nowMs: number,
  expiredByMs = 0,
): IterableIterator<Uint8Array> {
  const writer = new CborWriter(2 * thresholds.frameBytes);
  yield frameOf(writer, () => writer.value([magic, formatVersion]));
  const ttlsMs = new Map<number | undefined, number | undefined>();
  for (let at = 0; at < numbers.length; at += 3) ttlsMs.set(numbers[at], numbers[at + 1]);
  let skipped = 0;
  const live = expiredByMs === 0 ? entries : Iterator.from(entries).filter(([key]) => {
    const isLive = (expiries.expiryOf(key) || Infinity) > expiredByMs;
    if (!isLive) skipped++;
    return isLive;
  });
  yield* entrySlices(writer, live, (batch) => {
    const ttls = byKey.size + expiries.size === 0 ? [] : batch.flatMap(([key]) => {
      const expiresAtMs = expiries.expiryOf(key);
      const ttlMs = expiresAtMs === 0 ? ttlsMs.get(byKey.get(key)) : remainingMsOf(expiresAtMs, nowMs);
      return ttlMs === undefined ? [] : [key, ttlMs];
    });
    return ttls.length > 0 ? [ttlsFrame, ttls] : null;
  });
  yield frameOf(writer, () => writer.value([lastFrame, entries.size - skipped]));
  yield endFrame;
}

/**
 * Yields the frames of entries. If `preludeOf` returns an item for a batch of entries, that item is written as an extra
 * frame before the batch. Null means no extra frame.
 */
function* entrySlices(
  writer: CborWriter,
  entries: Iterable<readonly [string, StoreEntry]>,
  preludeOf: (batch: readonly (readonly [string, StoreEntry])[]) => CborValue,
): IterableIterator<Uint8Array> {
  let batch: (readonly [string, StoreEntry])[] = [];
  let batchBytes = 0;
  const flush = function* (): IterableIterator<Uint8Array> {
    const prelude = preludeOf(batch);
    if (prelude !== null) yield frameOf(writer, () => writer.value(prelude));
    yield frameOf(writer, () => writeEntries(writer, batch));
    batch = [];
    batchBytes = 0;
  };
  for (const pair of entries) {
    const bytes = pair[0].length + pair[1].bytes + 10;
    // Start a new frame for a large value instead of adding it to a frame that already has many small values.
    if (batchBytes > 0 && batchBytes + bytes > thresholds.frameBytes) yield* flush();
    batch.push(pair);
    batchBytes += bytes;
    if (batch.length === thresholds.frameEntries) yield* flush();
  }
  if (batch.length > 0) yield* flush();
}

function writeEntries(writer: CborWriter, batch: readonly (readonly [string, StoreEntry])[]): void {
  writer.array(2);
  writer.integer(entriesFrame);
  writer.array(3 * batch.length);
  for (const [key, { value, version }] of batch) {
    writer.text(key);
    writer.integer(version);
    if (typeof value === "string") writer.text(value);
    else writer.bytes(value);
  }
}

type FrameOf = (item: CborValue) => Uint8Array;

/** Yields the frames of the locks, and returns the number of locks. */
function* lockSlices(frame: FrameOf, locks: Iterable<FrozenLock>): Generator<Uint8Array, number> {
  let count = 0;
  let fields: CborValue[] = [];
  for (const { name, token, leaseMs, expiresAtMs, ticket, waiters } of locks) {
    fields.push(name, token, leaseMs, expiresAtMs);
    const hasQueue = ticket !== 0 || waiters.length > 0;
    if (++count % thresholds.frameLocks !== 0 && !hasQueue) continue;
    const queue = [ticket, ...waiters.flatMap((waiter) => [waiter.ticket, waiter.leaseMs, waiter.expiresAtMs])];
    yield frame(hasQueue ? [locksFrame, fields, queue] : [locksFrame, fields]);
    fields = [];
  }
  if (fields.length > 0) yield frame([locksFrame, fields]);
  return count;
}

function queueFrom(queue: CborValue): Pick<FrozenLock, "ticket" | "waiters"> {
  const [holderTicket, ...fields] = arrayFrom(queue, "a lock's queue");
  const ticket = counterFrom(holderTicket, 0, "a ticket");
  const waiters: LockWaiter[] = [];
  for (let at = 0; at < fields.length; at += 3) {
    waiters.push({
      ticket: counterFrom(fields[at], (waiters.at(-1)?.ticket ?? ticket) + 1, "a ticket"),
      leaseMs: counterFrom(fields[at + 1], 1, "leaseMs"),
      expiresAtMs: counterFrom(fields[at + 2], 1, "expiresAtMs"),
    });
  }
  return { ticket, waiters };
}

function* leaseSlices(frame: FrameOf, { numbers, byKey }: FrozenLeases): IterableIterator<Uint8Array> {
  for (let from = 0; from < numbers.length; from += 3 * thresholds.frameLeases) {
    yield frame([leasesFrame, [...numbers.subarray(from, from + 3 * thresholds.frameLeases)]]);
  }
  let fields: CborValue[] = [];
  let bytes = 0;
  for (const [key, lease] of byKey.range()) {
    fields.push(key, lease);
    bytes += key.length + 10;
    if (bytes < thresholds.frameBytes) continue;
    yield frame([attachmentsFrame, fields]);
    fields = [];
    bytes = 0;
  }
  if (fields.length > 0) yield frame([attachmentsFrame, fields]);
}

/** The snapshot belongs to a different state machine. */
export class ForeignStateError extends ShapeError {
  constructor() {
    super("this is not a snapshot of the key/value store");
  }
}

/**
 * Streams the entries of a snapshot in key order, without building a store. Afterwards, calls `onOpenKvEntry` for each
 * entry of the `Deno.openKv` table. Throws a {@link ForeignStateError} for a snapshot of a different state machine.
 * With `hasTtls`, keys that expire get a `ttlMs`. In a full snapshot, however, keys with a lease get no `ttlMs`,
 * because the leases come only after the entries. `leased_keys.ts` adds the TTLs of those keys. A full snapshot's
 * TTLs count from `nowMs`, or from the snapshot's time if that is later.
 */
export async function* entriesIn(
  chunks: AsyncIterable<Uint8Array>,
  onOpenKvEntry: (entry: OpenKvEntry) => void = () => {},
  hasTtls = false,
  nowMs = 0,
): AsyncGenerator<SnapshotEntry> {
  let entries: SnapshotEntry[] = [];
  /** In a partial snapshot: the TTLs of the keys in the next entry frame. */
  const ttlsMs = new Map<string, number>();
  /** In a full snapshot: the remaining TTLs of the keys in the next entry frame, by position; 0 for no TTL. */
  let remainingMs: readonly number[] = [];
  let count = 0;
  let [isForeign, expectedCount] = [true, -1];
  let openKvEntries: OpenKvEntry[] = [];
  let table: OpenKvEntryReader | null = null;
  const frames = new FrameReader((item) => {
    const [kind, fields, timeMs] = arrayFrom(item, "a snapshot frame");
    if (isForeign && kind !== magic) throw new ForeignStateError();
    isForeign = false;
    if (kind === lastFrame) expectedCount = counterFrom(fields, 0, "the number of keys");
    if (kind === ttlsFrame && hasTtls) {
      const items = arrayFrom(fields, "a snapshot frame");
      for (let at = 0; at + 1 < items.length; at += 2) ttlsMs.set(String(items[at]), Number(items[at + 1]));
    }
    if (kind === expiriesFrame && hasTtls) {
      remainingMs = expiriesFrom(fields).map((atMs) =>
        atMs === 0 ? 0 : remainingMsOf(atMs, Math.max(nowMs, Number(timeMs)))
      );
    }
    if (kind !== entriesFrame) return;
    const items = arrayFrom(fields, "a snapshot frame");
    for (let at = 0; at + 2 < items.length; at += 3) {
      const value = items[at + 2];
      const kept = value instanceof Uint8Array ? value.slice() : String(value);
      const entry = { key: String(items[at]), version: Number(items[at + 1]), value: kept };
      const ttlMs = ttlsMs.get(entry.key) ?? remainingMs[at / 3] ?? 0;
      entries.push(ttlMs === 0 ? entry : { ...entry, ttlMs });
    }
    ttlsMs.clear();
    remainingMs = [];
  }, (rest) => (table ??= new OpenKvEntryReader((entry) => openKvEntries.push(entry))).push(rest));
  for await (const chunk of chunks) {
    try {
      frames.push(chunk);
    } catch (error) {
      throw isForeign ? new ForeignStateError() : error;
    }
    count += entries.length;
    yield* entries;
    openKvEntries.forEach(onOpenKvEntry);
    [entries, openKvEntries] = [[], []];
  }
  if (isForeign) throw new ForeignStateError();
  const { hasEnded: isTableComplete } = table ?? frames;
  if (!frames.hasEnded || !isTableComplete || expectedCount !== count) {
    throw new ShapeError("the snapshot is cut short");
  }
}

function expiriesFrom(times: CborValue | undefined): number[] {
  return arrayFrom(times, "a snapshot frame").map((timeMs) => counterFrom(timeMs, 0, "expiresAtMs"));
}

/** Reads a snapshot in chunks. Throws a {@link ShapeError} or a `CborError` if the snapshot is invalid. */
export class SnapshotReader {
  readonly #store: Store;
  readonly #locks: LockTable;
  readonly #leases: LeaseTable;
  readonly #expiries = new ExpiryTable();
  readonly #idempotency = new IdempotencyTable();
  /** The expiry times of the keys in the next frame. If not null, the next frame must be a frame of entries. */
  #pendingExpiries: readonly number[] | null = null;
  readonly #frames: FrameReader;
  /** The kind of the previous frame. The kinds must appear in a fixed order. */
  #kind = 0;
  #lastKey = "";
  #lastLock = "";
  #lastLease = 0;
  #lastAttachedKey = "";
  #lockCount = 0;
  #index = 0;
  #clusterTimeMs = 0;

  /** `onRest` receives the bytes that follow the snapshot. Only tests pass `options`. */
  constructor(options: StoreOptions & LockTableOptions & LeaseTableOptions = {}, onRest?: (bytes: Uint8Array) => void) {
    this.#frames = new FrameReader((item) => this.#frame(item), onRest);
    this.#store = new Store(options);
    this.#locks = new LockTable(options);
    this.#leases = new LeaseTable(options);
  }

  /** The memory of the keys that were read so far. */
  get memoryBytes(): number {
    return this.#store.memoryBytes + this.#leases.memoryBytes + this.#expiries.memoryBytes +
      this.#idempotency.memoryBytes;
  }

  /** The first cluster version whose members can read the frames that were read so far. */
  get since(): number {
    if (this.#idempotency.size > 0) return idempotencyKeysSince;
    return this.#pendingExpiries !== null || this.#expiries.size > 0 ? keyTtlsSince : 0;
  }

  /** Reads the next bytes. */
  push(chunk: Uint8Array): void {
    try {
      this.#frames.push(chunk);
    } catch (error) {
      throw this.#kind === 0 ? new ForeignStateError() : error;
    }
  }

  /** Returns the restored state. Throws a {@link ShapeError} if the snapshot is incomplete. */
  end(): RestoredState {
    if (this.#kind === 0) throw new ForeignStateError();
    if (this.#kind !== lastFrame || !this.#frames.hasEnded) throw new ShapeError("the snapshot is cut short");
    const [store, locks, leases] = [this.#store, this.#locks, this.#leases];
    return {
      store,
      locks,
      leases,
      expiries: this.#expiries,
      idempotency: this.#idempotency,
      index: this.#index,
      clusterTimeMs: this.#clusterTimeMs,
    };
  }

  #frame(item: CborValue): void {
    const [kind, ...fields] = arrayFrom(item, "a snapshot frame");
    if (this.#kind === 0) return this.#header(kind, fields[0]);
    const times = this.#pendingExpiries;
    this.#pendingExpiries = null;
    if (
      times !== null && (kind !== entriesFrame || arrayFrom(fields[0], "a snapshot frame").length !== 3 * times.length)
    ) {
      throw new ShapeError("a snapshot frame of expiries does not match the frame after it");
    }
    if (kind === expiriesFrame && this.#kind === entriesFrame) {
      this.#pendingExpiries = expiriesFrom(fields[0]);
      return;
    }
    const order = [entriesFrame, locksFrame, leasesFrame, attachmentsFrame, idempotencyFrame, lastFrame];
    const isInOrder = typeof kind === "number" && order.indexOf(kind) >= Math.max(0, order.indexOf(this.#kind));
    if (!isInOrder || this.#kind === lastFrame) {
      throw new ShapeError(`a snapshot frame of kind ${formatValue(kind)} is unknown or out of place`);
    }
    this.#kind = kind;
    if (kind === lastFrame) return this.#last(fields);
    const items = arrayFrom(fields[0], "a snapshot frame");
    const width = kind === locksFrame ? 4 : kind === attachmentsFrame ? 2 : 3;
    if (items.length === 0 || items.length % width !== 0) {
      throw new ShapeError(`items of a snapshot frame of kind ${kind} must come in groups of ${width}`);
    }
    for (let at = 0; at < items.length; at += width) {
      if (kind === entriesFrame) this.#entry(items[at], items[at + 1], items[at + 2], times?.[at / 3] ?? 0);
      else if (kind === locksFrame) {
        this.#lock(items.slice(at, at + width), at + width < items.length ? undefined : fields[1]);
      } else if (kind === leasesFrame) this.#lease(items[at], items[at + 1], items[at + 2]);
      else if (kind === idempotencyFrame) this.#idempotency.load(items.slice(at, at + width));
      else this.#attachment(items[at], items[at + 1]);
    }
  }

  #header(found: CborValue | undefined, version: CborValue | undefined): void {
    if (found !== magic) throw new ForeignStateError();
    this.#kind = entriesFrame;
    if (version !== formatVersion) {
      throw new ShapeError(
        `the snapshot has format ${formatValue(version)}; this version of Balsa reads format ${formatVersion}`,
      );
    }
  }

  #entry(
    keyField: CborValue | undefined,
    versionField: CborValue | undefined,
    value: CborValue | undefined,
    expiresAtMs: number,
  ): void {
    const key = this.#ascending(keyField, keyLimits, this.#lastKey);
    const problem = valueProblem(value, valueLimits);
    if (problem !== null) throw new ShapeError(problem);
    this.#lastKey = key;
    this.#store.load(key, value as Value, counterFrom(versionField, 1, "a version"));
    if (expiresAtMs !== 0) this.#expiries.set(key, expiresAtMs);
  }

  #lock([nameField, tokenField, leaseMs, expiresAtMs]: readonly CborValue[], queue: CborValue | undefined): void {
    const name = this.#ascending(nameField, { ...keyLimits, name: "a lock" }, this.#lastLock);
    this.#lastLock = name;
    this.#lockCount++;
    this.#locks.load({
      name,
      token: counterFrom(tokenField, 1, "a token"),
      leaseMs: counterFrom(leaseMs, 1, "leaseMs"),
      expiresAtMs: counterFrom(expiresAtMs, 1, "expiresAtMs"),
      ...queueFrom(queue ?? [0]),
    });
  }

  #lease(id: CborValue | undefined, ttlMs: CborValue | undefined, expiresAtMs: CborValue | undefined): void {
    this.#lastLease = counterFrom(id, this.#lastLease + 1, "a lease");
    this.#leases.load(this.#lastLease, counterFrom(ttlMs, 1, "ttlMs"), counterFrom(expiresAtMs, 1, "expiresAtMs"));
  }

  #attachment(keyField: CborValue | undefined, leaseField: CborValue | undefined): void {
    const key = this.#ascending(keyField, keyLimits, this.#lastAttachedKey);
    const lease = counterFrom(leaseField, 1, "a lease");
    if (this.#store.entry(key) === undefined) throw new ShapeError("a key that is attached to a lease is missing");
    if (!this.#leases.has(lease)) throw new ShapeError(`a key is attached to lease ${lease}, which is missing`);
    if (this.#expiries.expiryOf(key) !== 0) throw new ShapeError("a key has both a lease and a TTL");
    this.#lastAttachedKey = key;
    this.#leases.attach(key, lease);
  }

  #ascending(field: CborValue | undefined, limits: TextLimits, last: string): string {
    const problem = textProblem(field, limits);
    if (problem !== null || typeof field !== "string") throw new ShapeError(problem ?? "");
    if (field <= last) throw new ShapeError(`${limits.name} is not greater than the one before it`);
    return field;
  }

  #last(fields: readonly CborValue[]): void {
    const [
      keys,
      hash,
      locks,
      index,
      clusterTimeMs,
      leases,
      attachments,
      quota,
      deletedVersion = null,
      countsMemory = false,
    ] = fields;
    const found = [this.#store.size, this.#store.hash(), this.#lockCount, this.#leases.size, this.#leases.keyCount];
    const expected = [keys, hash, locks, leases, attachments];
    if (expected.some((count, at) => count !== found[at])) {
      throw new ShapeError(
        `the snapshot should hold ${
          expected.map(formatValue).join(", ")
        } (keys, hash, locks, leases, attachments), but it holds ${found.map(formatValue).join(", ")}`,
      );
    }
    if (quota !== undefined) this.#store.quotaBytes = integerFrom(quota, 1, maxStoreBytes, "the quota");
    if (deletedVersion !== null) {
      this.#store.keepVersions(counterFrom(deletedVersion, 0, "the highest deleted version"));
    }
    this.#store.countsMemory = booleanFrom(countsMemory, "countsMemory");
    this.#index = counterFrom(index, this.#lastLease, "the index");
    this.#clusterTimeMs = counterFrom(clusterTimeMs, 0, "clusterTimeMs");
  }
}
