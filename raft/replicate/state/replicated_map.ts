/**
 * An ordered map for large collections in a replicated state.
 *
 * The entries are in a copy-on-write tree (`OrderedMap`), so a copy takes constant time, whether the map has ten
 * entries or a million. A command works on a copy, so a command that throws leaves the old tree in place. A snapshot is
 * simply a copy that is read later. Values are stored in encoded form (`codec.ts`), so they are immutable and ready for
 * snapshots.
 *
 * The program gets decoded copies of the values, which are frozen. Maps, Sets, Dates and Uint8Arrays cannot be frozen,
 * so a command could change them. A value that contains such an object is therefore *lent* to the running command: the
 * command gets the same object each time it reads the key, and changes to that object are written back to the map.
 *
 * @module
 */
import { inspect } from "node:util";
import { OrderedMap } from "../../common/containers/ordered_map.ts";
import { finishMix, mixText } from "../../common/encoding/checksums.ts";
import { describeNumber } from "../../common/encoding/fields.ts";
import { closeCopy, lateChange } from "./closed_copies.ts";
import {
  bytesOfText,
  decodeOrdinary,
  decodePlain,
  encodeAsText,
  pooledBytesOfText,
  type StoredValue,
  textOfBytes,
  textOfStored,
} from "./codec.ts";
import { entriesOf } from "./container.ts";
import { current, isOldRun, LargeCollection, type Place, rewordedError, StateError } from "./copy.ts";
import { frozenValue, isFreezable, mutableValue } from "./map_values.ts";
import { ObjectUseGuard, unguarded } from "./object_use.ts";
import { OptionsCheck } from "../../common/arguments.ts";
import { replicatedMessages } from "./replicated_messages.ts";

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
  const found = typeof key === "string" ? `a string of ${key.length} characters` : `a ${typeof key}`;
  throw rewordedError(
    replicatedMessages.invalidMapKey(key, maxKeyLength),
    `Cannot use ${found} as a key of a ReplicatedMap: keys must be numbers or well-formed strings of at most ${maxKeyLength} ` +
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

/** An encoded key and its value. */
export type EncodedEntry = readonly [text: string, value: StoredValue];

/** Yields the current encoded entries for a snapshot, in ascending order from the encoded key `from`. */
export let encodedEntries: (map: AnyMap, from: string) => IterableIterator<EncodedEntry>;

/** Like {@link encodedEntries}, for one iteration over all entries, which releases those that it has yielded. */
export let encodedPass: (map: AnyMap) => Iterable<EncodedEntry>;

/** Stores an entry in the encoded form that {@link encodedEntries} yields. */
export let putEncoded: (map: AnyMap, text: string, value: StoredValue) => void;

/**
 * Closes `map`, so that any later attempt to change it throws. Call it when the command that read the map has ended.
 * `place` is the map's position in the state, for the error message.
 */
export let closeMap: (map: AnyMap, place: Place) => void;

/** Returns the approximate heap bytes of a map. */
export let memoryOfMap: (map: AnyMap) => number;

/** Returns about how many bytes of its tree a map's recorded changes have copied. */
export let allocationOfMap: (map: AnyMap) => number;

/** The heap bytes of all entries that were ever stored in any map. Compare it before and after a synchronous call. */
export let storedInMaps = 0;

/** The heap bytes of an entry besides its characters: the headers of two strings, and their slots in a leaf. */
const entryOverheadBytes = 68;
/** The heap bytes of a leaf, which the first write after a copy duplicates. */
const leafBytes = 512;

/** One such character makes a string take two bytes for each of its characters. */
const wideCharacter = /[\u0100-\uffff]/;

/** Returns the heap bytes of a string's characters. */
export function memoryOfText(text: string): number {
  return wideCharacter.test(text) ? 2 * text.length : text.length;
}

/** Not a private field, because deep comparisons, as in tests, see it and so in effect compare the entries. */
const digestKey = Symbol("digest");

interface HasDigest {
  [digestKey]: number;
}

/** A value that the running command may change. */
interface Loan {
  readonly value: unknown;
  /** The value as it is stored. */
  encoded: string;
}

/** Maximum number of entries that `console.log` shows. */
const maxInspected = 100;

/** A range of entries of a {@link ReplicatedMap}. The default range covers all entries in ascending order. */
export interface ReplicatedRange<Key> {
  /** The start of the range (inclusive). */
  readonly from?: Key;
  /** The end of the range (exclusive). */
  readonly to?: Key;
  /** Restricts the range to the string keys that start with this prefix. */
  readonly prefix?: Key & string;
  /** Whether the order is descending. */
  readonly reverse?: boolean;
  /** Maximum number of entries, counted in the order of the iteration. */
  readonly limit?: number;
}

const rangeCheck = new OptionsCheck<ReplicatedRange<string>>((message) => new StateError(message), {
  prefix: "unchecked",
  from: "unchecked",
  to: "unchecked",
  reverse: "boolean",
  limit: "unchecked",
}, {
  // A prefix that was lost by mistake must not select all entries.
  problem: (range) =>
    "prefix" in range && (range["prefix"] ?? null) === null
      ? `prefix is ${range["prefix"]}; give a prefix, or omit the property for all entries`
      : null,
});

/**
 * An ordered map for a replicated state. It scales to a million entries. Number keys sort before string keys. Keys of
 * the same type are ordered as by `<`, so strings are ordered by their UTF-16 code units.
 *
 * {@link get} returns a copy whose objects and arrays are frozen. Change a value with {@link update}, or replace it
 * with {@link set}.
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
 *   dataDir: await Deno.makeTempDir(),
 *   state: () => ({ last: 0, orders: new ReplicatedMap<number, Order>() }),
 *   commands: {
 *     order(state, item: string) {
 *       state.orders.set(++state.last, { item, isPaid: false });
 *       return state.last;
 *     },
 *     pay({ orders }, number: number) {
 *       orders.update(number, (order) => void (order.isPaid = true));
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
  #entries = new OrderedMap<StoredValue>();
  /** The memory of the characters of all encoded keys and values. Those of a value take one byte each. */
  #bytes = 0;
  /** This map without its proxy, through which a write is slow. */
  readonly #properties = unguarded(this) as HasDigest;
  /**
   * The changes since {@link record} was called. Each encoded key maps to its new value, or to undefined if the entry
   * was removed.
   */
  #changes: Map<string, StoredValue | undefined> | null = null;
  /** Whether the map was emptied before the changes in {@link #changes} were made. */
  #isReplaced = false;
  /** The values that are lent to the running command, by encoded key. */
  #loans: Map<string, Loan> | null = null;
  /** The map's position in the state, for error messages. Set by `closeMap`; null while the map can be changed. */
  #closedAt: Place | null = null;

  /** Creates a map with these entries. */
  constructor(entries: Iterable<readonly [Key, Value]> = []) {
    // The proxy also makes the built-in `structuredClone` throw, instead of returning `{}`.
    const guard = isOldRun() ? undefined : new ObjectUseGuard();
    super(guard);
    guard?.protect(this);
    this.#setDigest(0);
    if (isOldRun()) Object.defineProperty(this, digestKey, { enumerable: false });
    for (const [key, value] of entries) this.set(key, value);
  }

  /** Number of entries. */
  get size(): number {
    return this.#entries.size;
  }

  /** The sum of the digests of all entries, modulo 2^32; see {@link LargeCollection.digest}. */
  get digest(): number {
    return this.#properties[digestKey];
  }

  /** Returns the entries as `[key, value]` pairs, which the constructor accepts. */
  toJSON(): [Key, Readonly<Value>][] {
    return isOldRun() ? {} as never : [...this];
  }

  /** Returns the value of a key, or undefined. */
  get(key: Key): Readonly<Value> | undefined {
    const text = encodeKey(key);
    const value = this.#entries.get(text);
    return value === undefined ? undefined : this.#valueOf(text, value);
  }

  /** Whether the map has a key. */
  has(key: Key): boolean {
    return this.#entries.get(encodeKey(key)) !== undefined;
  }

  /** Sets the value of a key to a copy of `value`, which must be plain and at most 1 MiB. */
  set(key: Key, value: Value): this {
    this.#assertOpen();
    const encoded = encodeValue(key, value);
    const text = encodeKey(key);
    const loan = this.#loans?.get(text);
    if (loan !== undefined && loan.value === value) loan.encoded = encoded;
    else this.#loans?.delete(text);
    this.#put(text, encoded);
    return this;
  }

  /**
   * Changes the value of a key, and returns the new value. `change` gets a mutable copy of the value, and either
   * modifies it or returns a replacement. If the key is missing, `change` gets a copy of `initial`. Throws a
   * {@link StateError} if `initial` is missing too.
   */
  update(key: Key, change: (value: Value) => Value | void, initial?: Value): Readonly<Value> {
    this.#assertOpen();
    const text = encodeKey(key);
    this.#writeBackOne(text);
    const before = this.#encodedAt(text) ?? (initial === undefined ? undefined : encodeValue(key, initial));
    if (before === undefined) {
      throw new StateError(`Cannot update ${describeKey(key)}: there is no such entry. Pass an initial value`);
    }
    const draft = mutableValue(decodeOrdinary(bytesOfText(before))) as Value;
    const returned = change(draft);
    const value = returned === undefined ? draft : returned as Value;
    if (typeof draft === "object" && value !== draft && encodeValue(key, draft) !== before) {
      throw new StateError(
        `Cannot update ${describeKey(key)}: the function has both modified the value and returned another one. Put ` +
          "braces around its body",
      );
    }
    return this.set(key, value).get(key) as Value;
  }

  /** Removes an entry. Returns whether it existed. */
  delete(key: Key): boolean {
    this.#assertOpen();
    const text = encodeKey(key);
    this.#loans?.delete(text);
    return this.#remove(text);
  }

  /** Removes all entries. */
  clear(): void {
    this.assign(new ReplicatedMap<Key, Value>());
  }

  /** Yields the entries in order, as they were when the iteration started. */
  *entries(range?: ReplicatedRange<Key>): IterableIterator<[Key, Readonly<Value>]> {
    for (const [text, value] of this.#range(range)) yield [decodeKey(text) as Key, this.#valueOf(text, value)];
  }

  /** Yields the keys in order. Faster than {@link entries}. */
  *keys(range?: ReplicatedRange<Key>): IterableIterator<Key> {
    for (const [text] of this.#range(range)) yield decodeKey(text) as Key;
  }

  /** Yields the values in the order of their keys. */
  *values(range?: ReplicatedRange<Key>): IterableIterator<Readonly<Value>> {
    for (const [text, value] of this.#range(range)) yield this.#valueOf(text, value);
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
    this.#assertOpen();
    other.#writeBack();
    if (other !== this) this.#loans?.clear();
    if (this.#changes !== null) {
      assertRecordable(other.size);
      this.#isReplaced = true;
      this.#changes = new Map(other.#range());
    }
    this.#entries = other.#entries.copy();
    this.#bytes = other.#bytes;
    this.#setDigest(other.digest);
  }

  /** See {@link LargeCollection.record}. */
  record(): void {
    this.#changes = new Map();
  }

  /** See {@link LargeCollection.recorded}. */
  recorded(): readonly unknown[] {
    const changes = this.#changes ?? new Map<string, StoredValue | undefined>();
    if (changes.size === 0 && !this.#isReplaced) return [];
    assertRecordable(changes.size);
    const recorded: unknown[] = [this.#isReplaced];
    for (const [text, value] of changes) {
      recorded.push(text, value === undefined ? undefined : pooledBytesOfText(textOfStored(value)));
    }
    return recorded;
  }

  /** See {@link LargeCollection.repeat}. */
  repeat(recorded: readonly unknown[]): void {
    if (recorded[0] === true) this.clear();
    for (let at = 1; at < recorded.length; at += 2) {
      const text = recorded[at] as string;
      const value = recorded[at + 1] as Uint8Array | undefined;
      if (value === undefined) this.#remove(text);
      else this.#put(text, textOfBytes(value));
    }
  }

  #range(range: ReplicatedRange<Key> = {}): Iterable<EncodedEntry> {
    // Earlier releases did not validate the range. Skip the check for their log entries, which must replay unchanged.
    if (!isOldRun()) rangeCheck.assert("entries(), keys() or values()", range);
    const { reverse = false, limit = Infinity } = range;
    const [first, end] = boundsOf(range);
    const entries = this.#entries.snapshotView();
    const all = reverse ? entries.rangeBack(first, end) : entries.range(first, end);
    if (limit === Infinity || isOldRun()) return all;
    if (Number.isSafeInteger(limit) && limit >= 0) return Iterator.from(all).take(limit);
    throw new StateError(`The limit of a range is ${describeNumber(limit)}: give an integer of 0 or more`);
  }

  #encodedAt(text: string): string | undefined {
    const stored = this.#entries.get(text);
    return stored === undefined ? undefined : textOfStored(stored);
  }

  #assertOpen(): void {
    if (this.#closedAt !== null) throw lateChange(this.#closedAt);
  }

  /**
   * Decodes a value for the program, and lends it if it cannot be frozen. During an iteration, `stored` is outdated if
   * the entry has been replaced since the iteration started. An outdated value is not lent.
   */
  #valueOf(text: string, stored: StoredValue): Readonly<Value> {
    const encoded = textOfStored(stored);
    const loan = this.#loans?.get(text);
    if (loan?.encoded === encoded) return loan.value as Value;
    const { run } = current;
    const decoded = (run?.kind === "oldCommand" ? decodePlain : decodeOrdinary)(bytesOfText(encoded));
    const isLendable = run?.kind === "command" && !isFreezable(decoded);
    const value = frozenValue(decoded);
    if (!isLendable || this.#encodedAt(text) !== encoded) return value as Value;
    if (this.#loans === null) run.onEnd(() => this.#writeBack(), () => this.#endLoans());
    this.#loans ??= new Map();
    this.#loans.set(text, { value, encoded });
    return value as Value;
  }

  /** Writes back the changes to lent values. */
  #writeBack(): void {
    if (this.#loans === null) return;
    for (const text of this.#loans.keys()) this.#writeBackOne(text);
  }

  #writeBackOne(text: string): void {
    const loan = this.#loans?.get(text);
    if (loan === undefined) return;
    const encoded = encodeValue(decodeKey(text), loan.value);
    if (encoded === loan.encoded) return;
    this.#assertOpen();
    loan.encoded = encoded;
    this.#put(text, encoded);
  }

  #endLoans(): void {
    const parent = this.#closedAt ?? { parent: "map", depth: 1 };
    for (const [text, { value }] of this.#loans ?? []) closeValue(value, { parent, key: decodeKey(text), depth: 0 });
    this.#loans = null;
  }

  #setDigest(digest: number): void {
    this.#properties[digestKey] = digest | 0;
  }

  #remove(text: string): boolean {
    const removed = this.#entries.delete(text);
    if (removed === undefined) return false;
    this.#changes?.set(text, undefined);
    this.#bytes -= memoryOfText(text) + removed.length;
    this.#setDigest(this.#properties[digestKey] - digestOf(text, removed));
    return true;
  }

  #put(text: string, value: StoredValue): void {
    this.#changes?.set(text, value);
    const replaced = this.#entries.set(text, value);
    storedInMaps += text.length + value.length + entryOverheadBytes;
    this.#bytes += value.length + (replaced === undefined ? memoryOfText(text) : -replaced.length);
    this.#setDigest(
      this.#properties[digestKey] - (replaced === undefined ? 0 : digestOf(text, replaced)) + digestOf(text, value),
    );
  }

  static {
    memoryOfMap = (map) => map.#bytes + map.size * entryOverheadBytes;
    allocationOfMap = (map) => (map.#changes?.size ?? 0) * leafBytes;
    encodedEntries = (map, from) => map.#entries.snapshotView().range(from, undefined);
    encodedPass = (map) => map.#entries.singlePass();
    putEncoded = (map, text, value) => map.#put(text, value);
    closeMap = (map, place) => {
      map.#closedAt = place;
    };
    Object.defineProperty(this.prototype, Symbol.for("nodejs.util.inspect.custom"), { value: inspectMap });
  }
}

/** Returns the name of a property that was assigned to a map, as in `map[id] = value`. A subclass may have its own. */
export function strayPropertyOf(map: object): string | undefined {
  if (Object.getPrototypeOf(map) !== ReplicatedMap.prototype) return undefined;
  return Object.keys(unguarded(map))[0];
}

/** Formats a map for `console.log`, in the style of a Map. */
function inspectMap(this: AnyMap, depth: number | null, options: object): string {
  const name = `ReplicatedMap(${this.size})`;
  if (depth !== null && depth < 0) return `[${name}]`;
  const shown = inspect(new Map(this.entries({ limit: maxInspected })), { ...options, depth });
  const more = this.size > maxInspected ? ` and ${this.size - maxInspected} more` : "";
  return name + shown.slice(shown.indexOf(" ")) + more;
}

/** Returns the first encoded key of a range, and the encoded key at which it ends. */
function boundsOf({ from, to, prefix }: ReplicatedRange<string | number>): readonly [string, string | undefined] {
  const first = from === undefined ? "" : encodeKey(from);
  const end = to === undefined ? undefined : encodeKey(to);
  if (prefix === undefined || isOldRun()) return [first, end];
  if (typeof prefix !== "string") throw new StateError(`The prefix of a range is a ${typeof prefix}: give a string`);
  const start = stringMark + prefix;
  let last = start.length - 1;
  while (start.charCodeAt(last) === 0xffff) last--;
  const after = start.slice(0, last) + String.fromCharCode(start.charCodeAt(last) + 1);
  return [first > start ? first : start, end !== undefined && end < after ? end : after];
}

function describeKey(key: string | number): string {
  return `the entry ${typeof key === "string" ? JSON.stringify(key) : key} of a ReplicatedMap`;
}

function encodeValue(key: string | number, value: unknown): string {
  const encoded = encodeAsText(value, "value", { observer: current.run?.valueObserver });
  if (encoded.length <= maxValueBytes) return encoded;
  throw new StateError(replicatedMessages.mapValueTooLarge(key, encoded.length, maxValueBytes));
}

function assertRecordable(entries: number): void {
  if (entries <= maxRecorded) return;
  throw new StateError(
    `A command can change ${maxRecorded} entries of a ReplicatedMap at once, not ${entries}: divide the work between ` +
      "several calls",
  );
}

function digestOf(text: string, value: StoredValue): number {
  return finishMix(mixText(mixText(text.length, text), textOfStored(value)));
}

function closeValue(value: unknown, place: Place): void {
  // Do not recurse into Maps. The command may have put its own objects or proxies there, which must not be closed.
  if (typeof value !== "object" || value === null) return;
  if (!Object.isFrozen(value)) return closeCopy(value, place);
  for (const [key, inner] of entriesOf(value)) closeValue(inner, { parent: place, key, depth: 0 });
}
