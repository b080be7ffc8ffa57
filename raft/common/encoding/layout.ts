/**
 * Declares a CBOR format once, as a table of fields. Both the writer and the reader are derived from the table, so they
 * cannot disagree about the order or the number of fields.
 *
 * There are two ways to declare a format. What a user's call carries is a `Shape` (`shape.ts`), which also validates the
 * caller's arguments and finds their keys. Everything else is a {@link Layout}. Only these use the reader, the writer or
 * CBOR values directly:
 *
 * - What runs for each request, log entry or stored key, where a table costs too much: the envelopes of requests and
 *   replies, log entries, and the keys and sessions in snapshots. They also keep or borrow parts of their input.
 * - Maps and values without fixed fields: a node's status, MapReduce's messages, and the state of `replicate()`.
 * - The readers in `legacy/`, which must accept damaged or unknown data.
 *
 * @module
 */
import { CborError, type CborValue, decodeCbor, encodeCbor } from "./cbor.ts";
import { CborReader } from "./cbor_reader.ts";
import { CborWriter } from "./cbor_writer.ts";
import { maxCounter, ShapeError } from "./fields.ts";

/** The format of one type. `read` throws a {@link CborError} for anything that `write` cannot produce. */
export interface Layout<Item> {
  write(to: CborWriter, item: Item): void;
  read(from: CborReader): Item;
  /** Number of items that it takes in the enclosing array; 1 by default. */
  readonly width?: number;
  /** Set by {@link optional}: the value of the field when it is omitted. */
  readonly omitted?: { readonly as: Item };
}

/** Several fields, written directly into the enclosing array. */
export interface Inline<Item> extends Layout<Item> {
  /** Number of items without the optional fields. */
  readonly width: number;
  /** Number of items with all optional fields. */
  readonly maxWidth: number;
  /** Returns the number of items that `write` produces. */
  widthOf(item: Item): number;
  /** Reads the fields that the first `count` items hold; by default, only the required ones. */
  read(from: CborReader, count?: number): Item;
}

/** The layout of each property of `Item`, in the order in which the properties are encoded. */
export type FieldLayouts<Item> = { readonly [Name in keyof Item]-?: Layout<Item[Name]> };

export const text: Layout<string> = { write: (to, item) => to.text(item), read: (from) => from.text() };
export const unsigned: Layout<number> = { write: (to, item) => to.integer(item), read: (from) => from.unsigned() };
const signed: Layout<number> = { write: (to, item) => to.integer(item), read: (from) => from.integer() };
export const boolean: Layout<boolean> = { write: (to, item) => to.boolean(item), read: (from) => from.boolean() };
export const bytes: Layout<Uint8Array> = { write: (to, item) => to.bytes(item), read: (from) => from.bytes() };
export const anyValue: Layout<CborValue> = { write: (to, item) => to.value(item), read: (from) => from.value() };

/** An integer from `min` to `max`. `name` is for error messages. */
export function integer(name: string, min = 0, max: number = maxCounter): Layout<number> {
  const of = min < 0 ? signed : unsigned;
  return checked(of, (item) => (item < min || item > max) && `${name} must be an integer from ${min} to ${max}`);
}

/**
 * A field that is omitted if its value is `absent`. Optional fields come last in a {@link struct} or a variant, and
 * omitting one omits those after it. An omitted field whose value is `undefined` is decoded as a missing property.
 */
export function optional<Item, Absent = undefined>(of: Layout<Item>, absent?: Absent): Layout<Item | Absent> {
  return { ...of, omitted: { as: absent as Absent } };
}

/** An item or null. */
export function nullable<Item>(of: Layout<Item>): Layout<Item | null> {
  return {
    write: (to, item) => item === null ? to.null() : of.write(to, item),
    read: (from) => from.skipNull() ? null : of.read(from),
  };
}

/** An array of items. */
export function list<Item>(of: Layout<Item>): Layout<readonly Item[]> {
  return {
    write(to, items) {
      to.array(items.length);
      for (const item of items) of.write(to, item);
    },
    read(from) {
      const items: Item[] = [];
      for (let left = from.array(); left > 0; left--) items.push(of.read(from));
      return items;
    },
  };
}

/** A list of objects whose fields all lie in one array: `[a, b, a, b, …]`. */
export function flatList<Item>(fields: FieldLayouts<Item>): Layout<readonly Item[]> {
  const row = inline(fields);
  return {
    write(to, items) {
      to.array(row.width * items.length);
      for (const item of items) row.write(to, item);
    },
    read(from) {
      const count = from.array();
      if (count % row.width !== 0) throw new CborError(`${count} items do not form groups of ${row.width}`);
      const items: Item[] = [];
      for (let left = count; left > 0; left -= row.width) items.push(row.read(from));
      return items;
    },
  };
}

/** Rejects a decoded item if `problemOf` returns a message. `Item` may be narrower than the type that `of` reads. */
export function checked<Read, Item extends Read = Read>(
  of: Layout<Read>,
  problemOf: (item: Read) => string | false,
): Layout<Item> {
  return {
    ...of as Layout<Item>,
    read(from) {
      const item = of.read(from);
      const problem = problemOf(item);
      if (problem !== false) throw new CborError(problem);
      return item as Item;
    },
  };
}

/** An item that is stored in a different form. */
export function converted<Stored, Item>(
  of: Layout<Stored>,
  toStored: (item: Item) => Stored,
  fromStored: (stored: Stored) => Item,
): Layout<Item> {
  return { write: (to, item) => of.write(to, toStored(item)), read: (from) => fromStored(of.read(from)) };
}

/** The fields of an object, without an array of their own. `start` creates the object that receives decoded fields. */
export function inline<Item>(fields: FieldLayouts<Item>, start = (): object => ({})): Inline<Item> {
  // Layouts have many shapes. Rows have only one, which keeps the loops below fast.
  const table = (Object.entries(fields) as [keyof Item, Layout<Item[keyof Item]>][])
    .map(([name, of]) => ({ name, write: of.write.bind(of), read: of.read.bind(of), of }));
  const required = table.filter(({ of }) => of.omitted === undefined);
  const trailing = table.slice(required.length);
  if (trailing.some(({ of }) => of.omitted === undefined)) throw new Error("Optional fields must come last");
  const width = required.reduce((sum, { of: { width = 1 } }) => sum + width, 0);
  const present = (item: Item): typeof trailing => {
    const end = trailing.findIndex(({ name, of }) => item[name] === of.omitted?.as);
    return end < 0 ? trailing : trailing.slice(0, end);
  };
  return {
    width,
    maxWidth: width + trailing.length,
    widthOf: trailing.length === 0 ? () => width : (item) => width + present(item).length,
    write(to, item) {
      for (const { name, write } of required) write(to, item[name]);
      if (trailing.length === 0) return;
      for (const { name, write } of present(item)) write(to, item[name]);
    },
    read(from, count = width) {
      const item = start() as Item;
      for (const { name, read } of required) item[name] = read(from);
      let left = count - width;
      for (const { name, read, of: { omitted } } of trailing) {
        const field = left-- > 0 ? read(from) : omitted?.as;
        if (field !== undefined) item[name] = field;
      }
      return item;
    },
  };
}

interface ArrayOptions {
  /** Whether a later release may append fields, which the reader then skips. */
  readonly isExtensible?: boolean;
}

/** An object, as an array of its fields. */
export function struct<Item>(fields: FieldLayouts<Item>, { isExtensible = false }: ArrayOptions = {}): Layout<Item> {
  const body = inline(fields);
  return {
    write(to, item) {
      to.array(body.widthOf(item));
      body.write(to, item);
    },
    read: (from) => readBody(from, body, from.array(), 0, "an array", isExtensible),
  };
}

/** Reads the fields in an array of `count` items, of which `others` are not fields. */
function readBody<Item>(
  from: CborReader,
  body: Inline<Item>,
  count: number,
  others: number,
  name: string,
  isExtensible: boolean,
): Item {
  const min = body.width + others;
  const max = body.maxWidth + others;
  if (count >= min && count <= max) return body.read(from, count - others);
  if (count < min || !isExtensible) {
    throw new CborError(`${name} must have ${min === max ? min : `${min} to ${max}`} items, found ${count}`);
  }
  const item = body.read(from, body.maxWidth);
  for (let left = count - max; left > 0; left--) from.skip();
  return item;
}

/** Writes `[code, field, …]`. The array has `extra` more items, which the caller writes. */
export function writeVariant<Item>(to: CborWriter, code: number, body: Inline<Item>, item: Item, extra = 0): void {
  to.array(1 + body.widthOf(item) + extra);
  to.integer(code);
  body.write(to, item);
}

type Variants<Item extends Record<Tag, string>, Tag extends string> = {
  readonly [One in Item as One[Tag]]: readonly [code: number, fields: FieldLayouts<Omit<One, Tag>>];
};

/** The layout of a {@link union}. */
export interface Union<Item> extends Layout<Item> {
  /** Whether a variant has this code. */
  has(code: number): boolean;
}

/**
 * A tagged union, as `[code, field, …]`. `tag` is the property that names the variant. With `hasChecksum`, the array
 * has one more item, which the caller writes and reads.
 */
export function union<Item extends Record<Tag, string>, Tag extends string = "kind">(
  name: string,
  tag: Tag,
  variants: Variants<Item, Tag>,
  { hasChecksum = false, isExtensible = false }: ArrayOptions & { readonly hasChecksum?: boolean } = {},
): Union<Item> {
  const extra = hasChecksum ? 1 : 0;
  const rows = Object.entries(variants as object as Record<string, readonly [number, FieldLayouts<Item>]>).map((
    [kind, [code, fields]],
  ) => ({ kind, code, label: `${name} ${code}`, body: inline(fields, () => tagged(tag, kind)) }));
  const byKind = new Map(rows.map((row) => [row.kind, row]));
  const byCode = new Map(rows.map((row) => [row.code, row]));
  if (byCode.size < rows.length) throw new Error(`Two variants of ${name} have the same code`);
  return {
    has: (code) => byCode.has(code),
    write(to, item) {
      const row = byKind.get(item[tag]);
      if (row === undefined) throw new CborError(`${name} ${item[tag]} is unknown`);
      writeVariant(to, row.code, row.body, item, extra);
    },
    read(from) {
      const count = from.array();
      const code = from.unsigned();
      const row = byCode.get(code);
      if (row !== undefined) return readBody(from, row.body, count, 1 + extra, row.label, isExtensible);
      throw new CborError(`${name} ${code} is unknown; it may come from a later version of Balsa`);
    },
  };
}

/** Returns `{ [tag]: kind }`. For that literal, V8 calls into its runtime once it has seen two different tags. */
function tagged(tag: string, kind: string): object {
  const item: Record<string, string> = {};
  item[tag] = kind;
  return item;
}

/** Returns the encoding of `item`. */
export function encode<Item>(layout: Layout<Item>, item: Item): Uint8Array {
  const writer = new CborWriter();
  layout.write(writer, item);
  return writer.finish();
}

/** Decodes `input`, which must hold exactly one item. */
export function decode<Item>(layout: Layout<Item>, input: Uint8Array): Item {
  const reader = new CborReader(input);
  const item = layout.read(reader);
  reader.end();
  return item;
}

/** Like {@link decode}, but if `input` is well-formed CBOR, a mismatch is a {@link ShapeError}. */
export function fromBytes<Item>(layout: Layout<Item>, input: Uint8Array): Item {
  try {
    return decode(layout, input);
  } catch (cause) {
    if (!(cause instanceof CborError)) throw cause;
    decodeCbor(input); // Throws if the input is not well-formed.
    throw new ShapeError(cause.message, { cause });
  }
}

/** Like {@link fromBytes}, but returns null for an array that does not begin with the code of a variant. */
export function knownFromBytes<Item>(variants: Union<Item>, input: Uint8Array): Item | null {
  const reader = new CborReader(input);
  const isOther = reader.isAtArray() &&
    !(reader.array() > 0 && reader.isAtUnsigned() && variants.has(reader.unsigned()));
  return isOther ? null : fromBytes(variants, input);
}

/** Returns `item` as a CBOR value, for use inside other values. The limit on a value's items is not checked here. */
export function toValue<Item>(layout: Layout<Item>, item: Item): CborValue {
  const reader = new CborReader(encode(layout, item));
  const next = (): CborValue => reader.isAtArray() ? Array.from({ length: reader.array() }, next) : reader.value();
  return next();
}

/** Reads an item from a decoded CBOR value. The value is well-formed, so any mismatch is a {@link ShapeError}. */
export function fromValue<Item>(layout: Layout<Item>, value: CborValue | undefined): Item {
  try {
    return decode(layout, encodeCbor(value as CborValue));
  } catch (cause) {
    throw cause instanceof CborError ? new ShapeError(cause.message, { cause }) : cause;
  }
}
