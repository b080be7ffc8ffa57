/**
 * Encodes plain values as strict CBOR (`raft/common/encoding`). Null, booleans, strings, byte strings and finite numbers are
 * encoded as themselves. Everything else is an array whose first item is its kind:
 *
 * | kind | what follows |
 * |---|---|
 * | 0 object, 2 Map | alternating keys and values, in order |
 * | 1 array, 3 Set | the items |
 * | 4 Date | milliseconds since the Unix epoch, or NaN |
 * | 5 bigint | its decimal digits as a string |
 * | 6 number | `NaN`, `Infinity`, `-Infinity` or `-0` as a string |
 * | 7 undefined | |
 * | 8 string with lone surrogates | its UTF-16 code units as bytes, little-endian |
 * | 9 large collection, in the state only | |
 *
 * Two values are encoded to the same bytes if they are equal and have their keys in the same order. A *large
 * collection* is a ReplicatedMap. Its entries are stored separately (see `state.ts`).
 *
 * @module
 */
import { decodeLatin1 } from "../../common/encoding/latin1.ts";
import { CborError, type CborValue } from "../../common/encoding/cbor.ts";
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import { type CborWriter, Pool } from "../../common/encoding/cbor_writer.ts";
import { withScratchWriter } from "../../common/encoding/scratch_writer.ts";
import { type Container, hasKey, type Properties, putKey } from "./container.ts";
import { type CopyOptions, copyPlain, isScalar, LargeCollection, maxDepth, StateError } from "./copy.ts";
import { replicatedMessages } from "./replicated_messages.ts";

const kinds = {
  object: 0,
  array: 1,
  map: 2,
  set: 3,
  date: 4,
  bigint: 5,
  number: 6,
  undefined: 7,
  text: 8,
  large: 9,
} as const;

/** For bytes that live no longer than their call. Results are not among them, because sessions keep those. */
const callPool = new Pool();

/**
 * Encodes a value as a byte string. Inside a byte string, the value's nesting does not add to that of the enclosing
 * CBOR message, so the value can be nested as deeply as the state. Throws the same errors as {@link copyPlain}.
 */
export function encodePlain(value: unknown, what: string, options?: CopyOptions): CborValue {
  return encodeCopy(copyPlain(value, what, options));
}

/** Like {@link encodePlain}, but returns the bytes as a Latin-1 string. */
export function encodeAsText(value: unknown, what: string, options?: CopyOptions): string {
  return encodeWith(copyPlain(value, what, options), (writer) => textOfBytes(writer.view()));
}

/**
 * Encodes the argument of a command or an effect. Undefined properties are kept, because an argument such as
 * `{ note: undefined }` may ask the command to clear a field.
 */
export function encodeArgument(argument: unknown, observer: CopyOptions["observer"]): Uint8Array {
  const copy = copyPlain(argument, "argument", { keepsUndefined: true, observer });
  return encodeWith(copy, (writer) => writer.finishIn(callPool));
}

/**
 * Decodes the output of {@link encodePlain}. Throws a {@link CborError} on any other input. The encoding has only a
 * marker for each large collection (ReplicatedMap). Each marker is replaced with the next collection from `large`,
 * which is removed from that array.
 */
export function decodePlain(value: CborValue, large: LargeCollection[] = []): unknown {
  return decode(value, large, false);
}

/** Like {@link decodePlain}, for a value that the program receives: its objects have the standard prototype. */
export function decodeOrdinary(value: CborValue): unknown {
  return decode(value, [], true);
}

function decode(value: CborValue, large: LargeCollection[], hasPrototypes: boolean): unknown {
  if (!(value instanceof Uint8Array)) throw cannotDecode("it must be a byte string");
  const reader = new CborReader(value, 0, { copyBytes: true });
  const plain = new PlainReader(reader, large, hasPrototypes).read(1);
  reader.end();
  return plain;
}

/**
 * Encodes a value that {@link copyPlain} has returned, and appends its large collections to `large`. Throws a
 * {@link StateError} if the value contains a large collection and `large` is omitted.
 */
export function encodeCopy(copy: unknown, large?: LargeCollection[]): Uint8Array {
  return encodeWith(copy, (writer) => writer.finish(), large);
}

function encodeWith<Result>(copy: unknown, finish: (writer: CborWriter) => Result, large?: LargeCollection[]): Result {
  return withScratchWriter((writer) => {
    new PlainWriter(writer, large).write(copy);
    return finish(writer);
  });
}

/** Writes plain values. */
export class PlainWriter {
  readonly #writer: CborWriter;
  readonly #large: LargeCollection[] | undefined;

  /**
   * The writer appends each large collection that it finds to `large`. If `large` is undefined, it rejects large
   * collections.
   */
  constructor(writer: CborWriter, large: LargeCollection[] | undefined) {
    this.#writer = writer;
    this.#large = large;
  }

  /** Appends a value. */
  write(value: unknown): void {
    const writer = this.#writer;
    switch (typeof value) {
      case "boolean":
        return writer.boolean(value);
      case "string":
        return value.isWellFormed() ? writer.text(value) : this.#writeAs(kinds.text, [unitsOf(value)]);
      case "number":
        if (Number.isFinite(value) && !Object.is(value, -0)) return writer.float(value);
        return this.#writeAs(kinds.number, [Object.is(value, -0) ? "-0" : String(value)]);
      case "bigint":
        return this.#writeAs(kinds.bigint, [String(value)]);
      case "undefined":
        return this.#writeAs(kinds.undefined, []);
      case "object":
        return value === null ? writer.null() : this.#writeObject(value);
      default:
        throw new CborError(`Cannot encode a ${typeof value}`);
    }
  }

  #writeObject(value: object): void {
    const writer = this.#writer;
    if (value instanceof Uint8Array) return writer.bytes(value);
    if (value instanceof Date) return this.#writeAs(kinds.date, [value.getTime()]);
    if (value instanceof LargeCollection) return this.#writeLarge(value);
    if (Array.isArray(value)) return this.#writeAs(kinds.array, value);
    if (value instanceof Set) return this.#writeAs(kinds.set, [...value]);
    const isMap = value instanceof Map;
    const keys: readonly unknown[] = isMap ? [...value.keys()] : Object.keys(value);
    writer.array(1 + 2 * keys.length);
    writer.integer(isMap ? kinds.map : kinds.object);
    for (const key of keys) {
      this.write(key);
      this.write(isMap ? value.get(key) : (value as Properties)[key as string]);
    }
  }

  #writeLarge(value: LargeCollection): void {
    if (this.#large === undefined) {
      throw new StateError(replicatedMessages.mapOutsideState);
    }
    this.#large.push(value);
    this.#writeAs(kinds.large, []);
  }

  #writeAs(kind: number, items: readonly unknown[]): void {
    this.#writer.array(1 + items.length);
    this.#writer.integer(kind);
    for (const item of items) this.write(item);
  }
}

/** A slice of {@link encodeInSlices} ends after the first value that reaches this size. */
const sliceBytes = 256 * 1024;

class SlicingWriter extends PlainWriter {
  afterValue = (): void => {};

  override write(value: unknown): void {
    super.write(value);
    this.afterValue();
  }
}

/**
 * Like {@link encodeCopy}, but reuses one small buffer, because allocating a large one takes longer than encoding.
 * `open` gets the total size, and returns the function that takes the slices. All but the last consist of whole words.
 */
export function encodeInSlices(
  copy: unknown,
  large: LargeCollection[],
  open: (totalBytes: number) => (slice: Uint8Array) => void,
): void {
  withScratchWriter((writer) => {
    const pass = (maps: LargeCollection[], take: (slice: Uint8Array) => void): void => {
      const slicing = new SlicingWriter(writer, maps);
      slicing.afterValue = () => {
        if (writer.length < sliceBytes) return;
        const bytes = writer.view();
        const end = bytes.length - bytes.length % 4;
        take(bytes.subarray(0, end));
        bytes.copyWithin(0, end);
        writer.reset(bytes.length - end);
      };
      writer.reset();
      slicing.write(copy);
    };
    let droppedBytes = 0;
    pass(large, ({ length }) => void (droppedBytes += length));
    const take = open(droppedBytes + writer.length);
    if (droppedBytes > 0) pass([], take);
    take(writer.view());
  });
}

function unitsOf(text: string): Uint8Array {
  const units = new Uint8Array(2 * text.length);
  for (let at = 0; at < text.length; at++) {
    units[2 * at] = text.charCodeAt(at);
    units[2 * at + 1] = text.charCodeAt(at) >>> 8;
  }
  return units;
}

/** Reads plain values. */
export class PlainReader {
  readonly #reader: CborReader;
  readonly #large: LargeCollection[];
  readonly #hasPrototypes: boolean;

  /** Whenever a value contains a large collection, the reader takes the next collection from `large`. */
  constructor(reader: CborReader, large: LargeCollection[], hasPrototypes = false) {
    this.#hasPrototypes = hasPrototypes;
    this.#reader = reader;
    this.#large = large;
  }

  /** Reads the next value. `depth` is its nesting depth, which is 1 for an outermost value. */
  read(depth: number): unknown {
    const reader = this.#reader;
    if (!reader.isAtArray()) {
      const value = reader.value();
      if (value === null || typeof value !== "object" || value instanceof Uint8Array) return value;
      throw cannotDecode("it must not contain CBOR maps");
    }
    const count = reader.array() - 1;
    const kind = reader.unsigned();
    // Values such as bigints and Dates are encoded as arrays too. A container at the maximum depth may still hold such
    // values, so their depth limit is one higher.
    const isContainer = kind <= kinds.set;
    if (depth > (isContainer ? maxDepth : maxDepth + 1)) throw cannotDecode(`it is nested more than ${maxDepth} deep`);
    if (isContainer && kind !== kinds.array) return this.#readKeys(kind, count, depth);
    const items: unknown[] = [];
    while (items.length < count) items.push(this.read(depth + 1));
    if (isContainer) return items;
    return kind === kinds.large && count === 0 ? this.#nextLarge() : scalarOf(kind, items);
  }

  #readKeys(kind: number, count: number, depth: number): Container {
    if (kind === kinds.object && this.#hasPrototypes) return this.#readOrdinary(count, depth);
    const container = kind === kinds.object ? Object.create(null) : kind === kinds.map ? new Map() : new Set();
    const itemsEach = kind === kinds.set ? 1 : 2;
    if (count % itemsEach !== 0) throw cannotDecode("a key has no value");
    for (let at = 0; at < count; at += itemsEach) {
      const key = this.read(depth + 1);
      if (kind === kinds.object ? typeof key !== "string" : !isScalar(key)) throw cannotDecode("an object is a key");
      if (hasKey(container, key)) throw cannotDecode("a key occurs twice");
      putKey(container, key, itemsEach === 1 ? key : this.read(depth + 1));
    }
    return container;
  }

  #readOrdinary(count: number, depth: number): Properties {
    if (count % 2 !== 0) throw cannotDecode("a key has no value");
    const object: Properties = {};
    for (let at = 0; at < count; at += 2) {
      const key = this.read(depth + 1);
      if (typeof key !== "string") throw cannotDecode("an object is a key");
      const value = this.read(depth + 1);
      if (!(key in object)) object[key] = value;
      else if (Object.hasOwn(object, key)) throw cannotDecode("a key occurs twice");
      // Assigning to `__proto__` would replace the prototype.
      else Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
    }
    return object;
  }

  #nextLarge(): LargeCollection {
    const next = this.#large.shift();
    if (next === undefined) throw cannotDecode("the entries of a large collection are missing");
    return next;
  }
}

function scalarOf(kind: number, items: readonly unknown[]): unknown {
  const [item] = items;
  if (items.length !== (kind === kinds.undefined ? 0 : 1)) {
    throw cannotDecode(`kind ${kind} with ${items.length} items`);
  }
  if (kind === kinds.undefined) return undefined;
  if (kind === kinds.date && typeof item === "number") return new Date(item);
  if (kind === kinds.bigint && typeof item === "string" && /^(?:0|-?[1-9]\d*)$/.test(item)) return BigInt(item);
  if (kind === kinds.number && typeof item === "string" && /^(?:NaN|-?Infinity|-0)$/.test(item)) return Number(item);
  if (kind === kinds.text && item instanceof Uint8Array && item.length % 2 === 0) return textOf(item);
  throw cannotDecode(`kind ${kind} with a ${typeof item}`);
}

function textOf(units: Uint8Array): string {
  const codes: string[] = [];
  for (let at = 0; at < units.length; at += 2) {
    codes.push(String.fromCharCode((units[at] ?? 0) | ((units[at + 1] ?? 0) << 8)));
  }
  return codes.join("");
}

function cannotDecode(why: string): CborError {
  return new CborError(`Cannot decode a plain value: ${why}`);
}

// Conversion between bytes and Latin-1 strings, with one byte per character. Strings are immutable, and a million
// strings are far less work for the garbage collector than a million byte arrays.

let textBytes = new Uint8Array(4096);

/** Converts bytes to a Latin-1 string. */
export function textOfBytes(bytes: Uint8Array): string {
  return decodeLatin1(bytes, 0, bytes.length);
}

/**
 * An encoded value in a ReplicatedMap: a Latin-1 string, or the same bytes outside the heap (see `StateReader`). Nothing
 * that a program or another replica sees may depend on the form.
 */
export type StoredValue = string | Uint8Array;

/** Returns a stored value as a Latin-1 string. */
export function textOfStored(value: StoredValue): string {
  return typeof value === "string" ? value : textOfBytes(value);
}

/** Converts a Latin-1 string back to bytes, which are valid until the next call. */
export function bytesOfText(text: string): Uint8Array {
  if (text.length > textBytes.length) textBytes = new Uint8Array(2 * text.length);
  for (let at = 0; at < text.length; at++) textBytes[at] = text.charCodeAt(at);
  return textBytes.subarray(0, text.length);
}

/** Like {@link bytesOfText}, but the bytes stay valid. They share their buffer, so do not keep them for long. */
export function pooledBytesOfText(text: string): Uint8Array {
  return callPool.copy(bytesOfText(text), 0, text.length);
}
