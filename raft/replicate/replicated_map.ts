/**
 * An ordered map for large collections in a replicated state.
 *
 * The entries are in a copy-on-write tree (`OrderedMap`), so a copy takes constant time, whether the map has ten
 * entries or a million. A command works on a copy, so a command that throws leaves the old tree in place. A snapshot is
 * simply a copy that is read later. Values are stored in encoded form (`codec.ts`), so they are immutable and ready for
 * snapshots.
 *
 * @module
 */
import { OrderedMap } from "../collections/ordered_map.ts";
import { finishMix, mixWord } from "../encoding/checksums.ts";
import { bytesOfText, decodePlain, encodePlain, textOfBytes } from "./codec.ts";
import { entriesOf } from "./container.ts";
import { isOpaque, LargeCollection, StateError } from "./copy.ts";

// An order-preserving encoding of keys as strings. Numbers sort before strings. A number becomes the 8 bytes of its
// float64, one per character, with bits flipped so that greater numbers have greater bytes.

/** Maximum length of a string key. */
const maxKeyLength = 1000;

const numberMark = "n";
const stringMark = "t";

const signBit = 1 << 31;

const float = new DataView(new ArrayBuffer(8));
const floatBytes = new Uint8Array(float.buffer);

/** Encodes a key. Throws a {@link StateError} on an invalid key. */
export function encodeKey(key: unknown): string {
  if (typeof key === "string" && key.length <= maxKeyLength && key.isWellFormed()) return stringMark + key;
  if (typeof key === "number" && !Number.isNaN(key)) return numberMark + encodeNumber(key);
  const found = typeof key === "string" ? `a text of ${key.length} characters` : `a ${typeof key}`;
  throw new StateError(
    `Cannot use ${found} as a key of a ReplicatedMap: keys are numbers, and well-formed texts of at most ${maxKeyLength} ` +
      "characters",
  );
}

/** Decodes a key. */
export function decodeKey(text: string): string | number {
  if (text.startsWith(stringMark)) return text.slice(1);
  for (let at = 0; at < 8; at++) floatBytes[at] = text.charCodeAt(at + 1);
  flipBits(float.getInt32(0) < 0 ? 0 : -1);
  return float.getFloat64(0);
}

function encodeNumber(number: number): string {
  float.setFloat64(0, number === 0 ? 0 : number); // -0 and 0 are the same key.
  flipBits(float.getInt32(0) < 0 ? -1 : 0);
  return textOfBytes(floatBytes);
}

/** Flips the sign bit. If `mask` is -1, which is used for negative numbers, it also flips all other bits. */
function flipBits(mask: 0 | -1): void {
  float.setInt32(0, float.getInt32(0) ^ (mask | signBit));
  float.setInt32(4, float.getInt32(4) ^ mask);
}

/** Maximum size of a value, in bytes. A snapshot must be able to store each value in one frame. */
const maxValueBytes = 1024 * 1024;

/**
 * Maximum number of entries that one command can change. A CBOR array holds at most 65,536 items, and each changed
 * entry takes two.
 */
const maxRecorded = 30_000;

type AnyMap = ReplicatedMap<string | number, unknown>;

/** Yields the current encoded entries for a snapshot, in ascending order from the encoded key `from`. */
export let encodedEntries: (map: AnyMap, from: string) => IterableIterator<readonly [text: string, value: string]>;

/** Stores an entry in the encoded form that {@link encodedEntries} yields. */
export let putEncoded: (map: AnyMap, text: string, value: string) => void;

/** A range of entries of a {@link ReplicatedMap}. The default range covers all entries in ascending order. */
export interface ReplicatedRange<Key> {
  /** The start of the range (inclusive). */
  readonly from?: Key;
  /** The end of the range (exclusive). */
  readonly to?: Key;
  /** Whether the order is descending. */
  readonly reverse?: boolean;
}

/**
 * An ordered map for a replicated state. It scales to a million entries. Number keys sort before string keys. Keys of
 * the same type are ordered as by `<`, so strings are ordered by their UTF-16 code units.
 *
 * Values are immutable and can only be replaced: {@link get} returns a copy whose objects and arrays are frozen, and
 * {@link set} stores a new value.
 *
 * @example A shop that stores its orders by order number
 * ```ts
 * import { replicate, ReplicatedMap } from "@balsa/balsa";
 *
 * interface Order {
 *   item: string;
 *   isPaid: boolean;
 * }
 *
 * await using shop = await replicate({
 *   id: "n1",
 *   listen: "127.0.0.1:7001",
 *   peers: { n1: "127.0.0.1:7001" },
 *   dataDir: await Deno.makeTempDir(),
 *   state: () => ({ last: 0, orders: new ReplicatedMap<number, Order>() }),
 *   commands: {
 *     order(state, item: string) {
 *       state.orders.set(++state.last, { item, isPaid: false });
 *       return state.last;
 *     },
 *     pay({ orders }, number: number) {
 *       const order = orders.get(number);
 *       if (order === undefined) throw new Error(`there is no order ${number}`);
 *       orders.set(number, { ...order, isPaid: true });
 *     },
 *   },
 * });
 * for (const item of ["tea", "rice", "salt"]) await shop.call.order(item);
 * await shop.call.pay(2);
 * console.log(await shop.read(({ orders }) => orders.get(2))); // { item: "rice", isPaid: true }
 * console.log(await shop.read(({ orders }) => [...orders.keys({ from: 2 })])); // [ 2, 3 ]
 * ```
 */
export class ReplicatedMap<Key extends string | number, Value> extends LargeCollection {
  /** Encoded values by encoded key. */
  #entries = new OrderedMap<string>();
  /** Sum of the digests of all entries, modulo 2^32. */
  #digest = 0;
  /**
   * The changes since {@link record} was called. Each encoded key maps to its new value, or to undefined if the entry
   * was removed.
   */
  #changes: Map<string, string | undefined> | null = null;
  /** Whether the map was emptied before the changes in {@link #changes} were made. */
  #isReplaced = false;

  /** Creates a map with these entries. */
  constructor(entries: Iterable<readonly [Key, Value]> = []) {
    super();
    for (const [key, value] of entries) this.set(key, value);
  }

  /** Number of entries. */
  get size(): number {
    return this.#entries.size;
  }

  /** See {@link LargeCollection.digest}. */
  get digest(): number {
    return this.#digest;
  }

  /** Returns the value of a key, or undefined. */
  get(key: Key): Readonly<Value> | undefined {
    const value = this.#entries.get(encodeKey(key));
    return value === undefined ? undefined : valueOf(value);
  }

  /** Whether the map has a key. */
  has(key: Key): boolean {
    return this.#entries.get(encodeKey(key)) !== undefined;
  }

  /** Sets the value of a key to a copy of `value`, which must be plain and at most 1 MiB. */
  set(key: Key, value: Value): this {
    const bytes = encodePlain(value, "value") as Uint8Array;
    if (bytes.length > maxValueBytes) {
      throw new StateError(`The value of ${key} has ${bytes.length} bytes: ${maxValueBytes} is the limit`);
    }
    this.#put(encodeKey(key), textOfBytes(bytes));
    return this;
  }

  /** Removes an entry. Returns whether it existed. */
  delete(key: Key): boolean {
    return this.#remove(encodeKey(key));
  }

  /** Removes all entries. */
  clear(): void {
    this.assign(new ReplicatedMap<Key, Value>());
  }

  /** Yields the entries in order, as they were when the iteration started. */
  *entries(range?: ReplicatedRange<Key>): IterableIterator<[Key, Readonly<Value>]> {
    for (const [text, value] of this.#range(range)) yield [decodeKey(text) as Key, valueOf(value)];
  }

  /** Yields the keys in order. Faster than {@link entries}. */
  *keys(range?: ReplicatedRange<Key>): IterableIterator<Key> {
    for (const [text] of this.#range(range)) yield decodeKey(text) as Key;
  }

  /** Yields the values in the order of their keys. */
  *values(range?: ReplicatedRange<Key>): IterableIterator<Readonly<Value>> {
    for (const [, value] of this.#range(range)) yield valueOf(value);
  }

  /** See {@link entries}. */
  [Symbol.iterator](): IterableIterator<[Key, Readonly<Value>]> {
    return this.entries();
  }

  /** Returns a map with the same entries, in constant time. */
  copy(): ReplicatedMap<Key, Value> {
    const copy = new ReplicatedMap<Key, Value>();
    copy.assign(this);
    return copy;
  }

  /** Replaces all entries with those of another map, in constant time. */
  assign(other: ReplicatedMap<Key, Value>): void {
    if (this.#changes !== null) {
      assertRecordable(other.size);
      this.#isReplaced = true;
      this.#changes = new Map(other.#range());
    }
    this.#entries = other.#entries.copy();
    this.#digest = other.#digest;
  }

  /** See {@link LargeCollection.record}. */
  record(): void {
    this.#changes = new Map();
  }

  /** See {@link LargeCollection.recorded}. */
  recorded(): readonly unknown[] {
    const changes = this.#changes ?? new Map<string, string | undefined>();
    if (changes.size === 0 && !this.#isReplaced) return [];
    assertRecordable(changes.size);
    const recorded: unknown[] = [this.#isReplaced];
    for (const [text, value] of changes) {
      recorded.push(text, value === undefined ? undefined : bytesOfText(value).slice());
    }
    return recorded;
  }

  /** See {@link LargeCollection.repeat}. */
  repeat(recorded: readonly unknown[]): void {
    if (recorded[0] === true) this.clear();
    for (let at = 1; at < recorded.length; at += 2) {
      const [text, value] = [recorded[at] as string, recorded[at + 1] as Uint8Array | undefined];
      if (value === undefined) this.#remove(text);
      else this.#put(text, textOfBytes(value));
    }
  }

  #range(
    { from, to, reverse = false }: ReplicatedRange<Key> = {},
  ): IterableIterator<readonly [text: string, value: string]> {
    const [first, end] = [from === undefined ? "" : encodeKey(from), to === undefined ? undefined : encodeKey(to)];
    const entries = this.#entries.snapshotView();
    return reverse ? entries.rangeBack(first, end) : entries.range(first, end);
  }

  #remove(text: string): boolean {
    const removed = this.#entries.delete(text);
    if (removed === undefined) return false;
    this.#changes?.set(text, undefined);
    this.#digest = (this.#digest - digestOf(text, removed)) | 0;
    return true;
  }

  #put(text: string, value: string): void {
    this.#changes?.set(text, value);
    const replaced = this.#entries.set(text, value);
    if (replaced !== undefined) this.#digest = (this.#digest - digestOf(text, replaced)) | 0;
    this.#digest = (this.#digest + digestOf(text, value)) | 0;
  }

  static {
    encodedEntries = (map, from) => map.#entries.snapshotView().range(from, undefined);
    putEncoded = (map, text, value) => map.#put(text, value);
  }
}

function assertRecordable(entries: number): void {
  if (entries <= maxRecorded) return;
  throw new StateError(
    `A command can change ${maxRecorded} entries of a ReplicatedMap at once, not ${entries}: divide the work between ` +
      "several calls",
  );
}

function digestOf(text: string, value: string): number {
  return finishMix(mixText(mixText(text.length, text), value));
}

function mixText(state: number, text: string): number {
  let mixed = state;
  for (let at = 0; at < text.length; at++) mixed = mixWord(mixed, text.charCodeAt(at));
  return mixed;
}

function valueOf<Value>(value: string): Readonly<Value> {
  return frozen(decodePlain(bytesOfText(value))) as Readonly<Value>;
}

/**
 * Freezes a value, so that a mutation throws instead of being lost. Maps, Sets, Dates and Uint8Arrays cannot be frozen.
 */
function frozen(value: unknown): unknown {
  if (typeof value !== "object" || value === null || isOpaque(value)) return value;
  for (const [, inner] of entriesOf(value)) frozen(inner);
  return Object.freeze(value);
}
