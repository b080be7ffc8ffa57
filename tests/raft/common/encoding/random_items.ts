/**
 * Generates random items, such as commands, from the `Definition` of their encoding. Property tests therefore cover
 * every kind of item, including kinds that are added later.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { CborError } from "../../../../raft/common/encoding/cbor.ts";
import { CborReader } from "../../../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import {
  type Definition,
  FieldInspector,
  type Fields,
  type ListLimits,
  OneOf,
  type Shape,
} from "../../../../raft/common/encoding/shape.ts";
import { type IntegerLimits, ShapeError, type TextLimits, utf8Bytes } from "../../../../raft/common/encoding/fields.ts";
import type { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

const letters = [..."abc01\0\u00e4\u6c34\ufffd\uffff\u{1f600}"];

/** The text of a valid plan of a query. */
export const samplePlan =
  '{"index":"","prefixes":[""],"from":"","to":null,"select":["b"],"reverse":false,"after":null,' +
  '"limit":5,"where":[{"path":"a","operator":"lt","values":[1e999]}]}';

/** Values for the fields that have a syntax, by their names. */
const samples: Record<string, readonly string[]> = {
  "the collection": ["a/", "a/\u6c34/"],
  "the indexes": ["[]", '[{"fields":["a","b[]"],"unique":true}]'],
  "the query as JSON": [samplePlan],
};

/** Writes a random value for each visited field: usually a short one, occasionally one at its limit. */
class RandomFieldWriter implements Fields {
  readonly to = new CborWriter();
  readonly #random: SeededRandom;

  constructor(random: SeededRandom) {
    this.#random = random;
  }

  text(_text: string, limits: TextLimits): string {
    if (limits.name in samples) return this.#text(this.#random.pick(samples[limits.name]));
    return this.#random.chance(0.01) ? this.#text("x".repeat(limits.max)) : this.#shortText(limits);
  }

  textOrNull(_text: string | null, limits: TextLimits): string | null {
    if (this.#random.chance(0.5)) return this.text("", limits);
    this.to.null();
    return null;
  }

  value(_value: string | Uint8Array, limits: TextLimits): string | Uint8Array {
    if (this.#random.chance(0.5)) return this.#shortText(limits);
    const bytes = Uint8Array.from(
      { length: this.#random.integer(Math.min(limits.max, 30) + 1) },
      () => this.#random.integer(256),
    );
    this.to.bytes(bytes);
    return bytes;
  }

  bytes(_bytes: Uint8Array, { max }: TextLimits): Uint8Array {
    const length = this.#random.integer(Math.min(max, 30) + 1);
    const bytes = Uint8Array.from({ length }, () => this.#random.integer(256));
    this.to.bytes(bytes);
    return bytes;
  }

  binary(_text: string, limits: TextLimits): string {
    this.bytes(new Uint8Array(), limits);
    return "";
  }

  integer(_number: number, { min, max }: IntegerLimits): number {
    const random = this.#random;
    const between = Math.floor(random.between(min, max));
    const number = random.pick([min, max, Math.min(max, min + random.integer(30)), between]);
    this.to.integer(number);
    return number;
  }

  boolean(): boolean {
    const flag = this.#random.chance(0.5);
    this.to.boolean(flag);
    return flag;
  }

  choice<Choice extends string>(_choice: Choice, choices: readonly Choice[]): Choice {
    const choice = this.#random.pick(choices);
    this.to.integer(choices.indexOf(choice));
    return choice;
  }

  list<Item>(_items: readonly Item[], of: Shape<Item>, { max }: ListLimits): readonly Item[] {
    const count = this.#random.integer(Math.min(max, 4) + 1);
    this.to.array(count);
    for (let at = 0; at < count; at++) this.#item(of);
    return new Array(count);
  }

  tagged<Item extends { readonly kind: string }>({ code, fields }: Definition<Item>): void {
    const inspector = new FieldInspector();
    fields(inspector, {} as Item);
    this.to.array(inspector.count + 1);
    this.to.integer(code);
    fields(this, {} as Item);
  }

  #shortText({ min, max }: TextLimits): string {
    const random = this.#random;
    let text = "x".repeat(min);
    for (let more = random.integer(6); more > 0; more--) {
      const longer = text + random.pick(letters);
      if (utf8Bytes(longer) <= max) text = longer;
    }
    return this.#text(text);
  }

  #text(text: string): string {
    this.to.text(text);
    return text;
  }

  #item<Item>(of: Shape<Item>): void {
    if (of instanceof OneOf) return this.tagged(this.#random.pick(of.definitions));
    const inspector = new FieldInspector();
    of.walk?.(inspector, {} as Item);
    this.to.array(inspector.count);
    of.walk?.(this, {} as Item);
  }
}

/** Returns the encoding of a random item of this definition. */
export function randomBytesOf<Item extends { readonly kind: string }>(
  definition: Definition<Item>,
  random: SeededRandom,
): Uint8Array {
  const writing = new RandomFieldWriter(random);
  writing.tagged(definition);
  return writing.to.finish();
}

/** Returns an item's bytes. */
export function bytesOf<Item>(shape: Shape<Item>, item: Item): Uint8Array {
  const writer = new CborWriter();
  shape.write(writer, item);
  return writer.finish();
}

/** Decodes an item, which must use all of the bytes. */
export function itemFrom<Item>(shape: Shape<Item>, bytes: Uint8Array): Item {
  const reader = new CborReader(bytes);
  const item = shape.read(reader);
  reader.end();
  return item;
}

/**
 * Asserts that the bytes either round-trip exactly or are refused with a `ShapeError` or `CborError`. Returns whether
 * they were accepted.
 */
export function isAccepted<Item>(shape: Shape<Item>, bytes: Uint8Array): boolean {
  let item: Item;
  try {
    item = itemFrom(shape, bytes);
  } catch (error) {
    assert(error instanceof ShapeError || error instanceof CborError, `${bytes.toHex()}: ${error}`);
    return false;
  }
  assertEquals(bytesOf(shape, item).toHex(), bytes.toHex());
  return true;
}
