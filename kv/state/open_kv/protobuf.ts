/**
 * The subset of Protocol Buffers that KV Connect needs: messages of integers, byte strings and nested messages. As in a
 * `.proto` file, a message declares its fields once, and that declaration drives both encoding and decoding. Default
 * values are not written, and unknown fields are skipped.
 *
 * @module
 */
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { decodeLatin1 } from "../../../raft/common/encoding/latin1.ts";

/** A field of a message. */
export interface Field<Value> {
  /** The field number in the `.proto` file. */
  readonly number: number;
  /** Returns the default value, used if the field is absent. */
  initial(): Value;
  /**
   * Decodes one occurrence of the field and returns the new value. A field may occur several times in a message;
   * `before` is the value decoded so far.
   */
  take(before: Value, content: number | Uint8Array): Value;
  /** Writes the field with its number; writes nothing for the default value. */
  write(writer: Writer, value: Value): void;
}

const empty = new Uint8Array(0);

/**
 * An integer of 32 or 64 bits, or an enum. Values above 2^53 lose precision. Negative integers can be read, but not
 * written.
 */
export function integer(number: number): Field<number> {
  return {
    number,
    initial: () => 0,
    take: (_before, content) => typeof content === "number" ? content : wrongType(number),
    write: (writer, value) => value === 0 ? undefined : writer.integer(number, value),
  };
}

/** A bool. */
export function flag(number: number): Field<boolean> {
  return {
    number,
    initial: () => false,
    take: (_before, content) => typeof content === "number" ? content !== 0 : wrongType(number),
    write: (writer, value) => value ? writer.integer(number, 1) : undefined,
  };
}

/** A byte string. Decoding returns a subarray of the encoded message, not a copy. */
export function bytes(number: number): Field<Uint8Array> {
  return {
    number,
    initial: () => empty,
    take: (_before, content) => typeof content === "number" ? wrongType(number) : content,
    write: (writer, value) => value.length === 0 ? undefined : writer.bytes(number, value),
  };
}

/** A byte string, as a string with one character per byte. */
export function binary(number: number): Field<string> {
  return {
    number,
    initial: () => "",
    take: (_before, content) =>
      typeof content === "number" ? wrongType(number) : decodeLatin1(content, 0, content.length),
    write: (writer, value) => value === "" ? undefined : writer.binary(number, value),
  };
}

/** A message, or null. */
export function one<Item extends object>(number: number, message: Message<Item>): Field<Item | null> {
  return {
    number,
    initial: () => null,
    take: (_before, content) => typeof content === "number" ? wrongType(number) : message.decode(content),
    write: (writer, value) => value === null ? undefined : writer.message(number, () => message.write(writer, value)),
  };
}

/** A repeated field of messages. */
export function many<Item extends object>(number: number, message: Message<Item>): Field<readonly Item[]> {
  return {
    number,
    initial: () => [],
    take(before, content) {
      if (typeof content === "number") return wrongType(number);
      // `initial` created this array for this message, so it is safe to mutate.
      (before as Item[]).push(message.decode(content));
      return before;
    },
    write(writer, value) {
      for (const item of value.toReversed()) writer.message(number, () => message.write(writer, item));
    },
  };
}

type NamedField = readonly [name: string, field: Field<unknown>];

/** A message type with the fields of `Item`. */
export class Message<Item extends object> {
  readonly #fields: readonly NamedField[];
  readonly #backwards: readonly NamedField[];

  /** The order of `fields` does not matter. */
  constructor(fields: { readonly [Name in keyof Item]: Field<Item[Name]> }) {
    this.#fields = Object.entries(fields);
    this.#backwards = this.#fields.toReversed();
  }

  /** Encodes a message. */
  encode(item: Item): Uint8Array {
    const writer = new Writer();
    this.write(writer, item);
    return writer.finish();
  }

  /** Writes the fields of a message. */
  write(writer: Writer, item: Item): void {
    const values = item as Readonly<Record<string, unknown>>;
    for (const [name, field] of this.#backwards) field.write(writer, values[name]);
  }

  /**
   * Decodes a message. Its byte strings are subarrays of `bytes`. Throws a {@link ShapeError} if the message is
   * invalid.
   */
  decode(bytes: Uint8Array): Item {
    const item: Record<string, unknown> = {};
    for (const [name, field] of this.#fields) item[name] = field.initial();
    const reader = new Reader(bytes);
    while (!reader.isAtEnd) {
      const key = reader.varint();
      const content = reader.content(key % 8);
      const number = Math.floor(key / 8);
      const known = this.#fields.find(([, field]) => field.number === number);
      if (known !== undefined && content !== null) item[known[0]] = known[1].take(item[known[0]], content);
    }
    return item as Item;
  }
}

/**
 * Writes backwards, from the last byte to the first, so that the length of a message is known before its length prefix
 * is written.
 */
export class Writer {
  #bytes = new Uint8Array(256);
  /** Start of the written bytes. */
  #at = 256;

  /** Writes a field that is a non-negative integer. */
  integer(number: number, value: number): void {
    this.#varint(value);
    this.#varint(number * 8);
  }

  /** Writes a field that is a byte string. */
  bytes(number: number, value: Uint8Array): void {
    this.#reserve(value.length);
    this.#at -= value.length;
    this.#bytes.set(value, this.#at);
    this.#varint(value.length);
    this.#varint(number * 8 + 2);
  }

  /** Writes a field that is a byte string, from a string with one character per byte. */
  binary(number: number, value: string): void {
    this.#reserve(value.length);
    this.#at -= value.length;
    for (let at = 0; at < value.length; at++) this.#bytes[this.#at + at] = value.charCodeAt(at);
    this.#varint(value.length);
    this.#varint(number * 8 + 2);
  }

  /** Writes a field that is a nested message. The `write` callback writes the fields of that message. */
  message(number: number, write: () => void): void {
    const end = this.#bytes.length - this.#at;
    write();
    this.#varint(this.#bytes.length - this.#at - end);
    this.#varint(number * 8 + 2);
  }

  /** Returns the written bytes. */
  finish(): Uint8Array {
    return this.#bytes.subarray(this.#at);
  }

  #varint(value: number): void {
    let length = 1;
    for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) length++;
    this.#reserve(length);
    this.#at -= length;
    const last = this.#at + length - 1;
    let rest = value;
    for (let at = this.#at; at < last; at++, rest = Math.floor(rest / 128)) this.#bytes[at] = 128 + rest % 128;
    this.#bytes[last] = rest;
  }

  #reserve(length: number): void {
    if (length <= this.#at) return;
    const written = this.#bytes.subarray(this.#at);
    const larger = new Uint8Array(2 * (written.length + length));
    this.#at = larger.length - written.length;
    larger.set(written, this.#at);
    this.#bytes = larger;
  }
}

class Reader {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Reads an integer of up to 64 bits. Only negative integers take ten bytes; they use two's complement. */
  varint(): number {
    let value = 0;
    let complement = 0;
    for (let count = 0, factor = 1; count < 9; count++, factor *= 128) {
      const byte = this.#byte();
      value += (byte & 127) * factor;
      complement += (~byte & 127) * factor;
      if (byte < 128) return value;
    }
    if (this.#byte() !== 1) throw new ShapeError("an integer has more than 64 bits");
    return -complement - 1;
  }

  /** Reads a field's content. Returns null for wire types that none of the KV Connect messages use. */
  content(wireType: number): number | Uint8Array | null {
    switch (wireType) {
      case 0:
        return this.varint();
      case 2:
        return this.#take(this.varint());
      case 1:
      case 5:
        this.#take(wireType === 1 ? 8 : 4);
        return null;
      default:
        throw new ShapeError(`a field has the wire type ${wireType}, which KV Connect does not use`);
    }
  }

  #byte(): number {
    const byte = this.#bytes[this.#at++];
    if (byte === undefined) throw new ShapeError("a message is cut short");
    return byte;
  }

  #take(length: number): Uint8Array {
    const end = this.#at + length;
    if (length < 0 || end > this.#bytes.length) throw new ShapeError("a message is cut short");
    const taken = this.#bytes.subarray(this.#at, end);
    this.#at = end;
    return taken;
  }
}

function wrongType(number: number): never {
  throw new ShapeError(`field ${number} has the wrong wire type`);
}
