/**
 * The records that Balsa keeps beside an application's data, such as idempotency keys and timers. The first character
 * of a key selects its *table*. Keys are well-formed strings. Values are Latin-1 strings with one character per byte,
 * because a million strings are far less work for the garbage collector than a million byte arrays.
 *
 * @module
 */
import { OrderedMap, type OrderedMapView } from "../../common/containers/ordered_map.ts";
import { finishMix, mixText, mixWord } from "../../common/encoding/checksums.ts";

/** Approximate memory of a record besides its key and value, in bytes. */
const recordOverhead = 80;

/** Encodes a time or a counter below 2^48 as a fixed-width string, so that the strings sort in numeric order. */
export function sortable(number: number): string {
  return number.toString(16).padStart(12, "0");
}

/** Returns the time in a key that starts with a table's character and a {@link sortable} time. */
export function timeOf(key: string): number {
  return parseInt(key.slice(1, 13), 16);
}

/** Returns what a record adds to the digest of its table. */
export function digestOfRecord(key: string, value: string): number {
  return finishMix(mixText(mixText(key.length, key), value));
}

/** An ordered map of records, which can be copied in constant time. */
export class Records<Table extends string = string> {
  #records = new OrderedMap<string>();
  /** Sum of the digests of all records, modulo 2^32. */
  #digest = 0;
  /** The number of records in each table, and their memory in bytes. The index is the table's character code. */
  #counts: number[] = [];
  #bytes: number[] = [];
  #totalBytes = 0;

  /** The approximate memory of all tables, in bytes. */
  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** The number of records in all tables. */
  get size(): number {
    return this.#records.size;
  }

  get(key: string): string | undefined {
    return this.#records.get(key);
  }

  /** Stores a record, or deletes it if `value` is null. */
  write(key: string, value: string | null): void {
    const former = value === null ? this.#records.delete(key) : this.#records.set(key, value);
    if (former !== undefined) this.#account(key, former, -1);
    if (value !== null) this.#account(key, value, 1);
  }

  /**
   * Yields the records of a table in the order of their keys, all of them or those that follow the key `after`. They
   * must not change during the iteration.
   */
  records(table: Table, after?: string): IterableIterator<readonly [key: string, value: string]> {
    return this.#records.range(
      after === undefined ? table : `${after}\0`,
      String.fromCharCode(table.charCodeAt(0) + 1),
    );
  }

  /** For a table that is sorted by time, returns up to `limit` keys whose time is at most `nowMs`, earliest first. */
  due(table: Table, nowMs: number, limit: number): string[] {
    const keys: string[] = [];
    for (const [key] of this.records(table)) {
      if (keys.length >= limit || timeOf(key) > nowMs) break;
      keys.push(key);
    }
    return keys;
  }

  count(table: Table): number {
    return this.#counts[table.charCodeAt(0)] ?? 0;
  }

  /** Returns the approximate memory of a table, in bytes. */
  bytes(table: Table): number {
    return this.#bytes[table.charCodeAt(0)] ?? 0;
  }

  /** Returns the digest of a state together with these records. */
  digestWith(stateDigest: number): number {
    return this.#records.size === 0 ? stateDigest : mixWord(stateDigest, this.#digest);
  }

  /** Returns an immutable view of all records. */
  view(): OrderedMapView<string> {
    return this.#records.snapshotView();
  }

  /** Replaces the records with a copy of those in `source`. */
  protected copyFrom(source: Records<Table>): void {
    this.#records = source.#records.copy();
    this.#digest = source.#digest;
    this.#counts = source.#counts.slice();
    this.#bytes = source.#bytes.slice();
    this.#totalBytes = source.#totalBytes;
  }

  #account(key: string, value: string, sign: 1 | -1): void {
    const table = key.charCodeAt(0);
    this.#counts[table] = (this.#counts[table] ?? 0) + sign;
    const bytes = sign * (key.length + value.length + recordOverhead);
    this.#bytes[table] = (this.#bytes[table] ?? 0) + bytes;
    this.#totalBytes += bytes;
    this.#digest = (this.#digest + sign * digestOfRecord(key, value)) | 0;
  }
}
