/**
 * Tests `OneOf`, which encodes several kinds of items. Each kind is defined by a function that visits its fields. Valid
 * items round-trip. Invalid items are refused both when they are written and when they are read.
 */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { CborError, type CborValue, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { type Definition, FieldInspector, OneOf, record } from "../../../../raft/common/encoding/shape.ts";
import { ShapeError, type TextLimits } from "../../../../raft/common/encoding/fields.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { bytesOf, isAccepted, itemFrom, randomBytesOf } from "./random_items.ts";
import { mutate } from "./random_values.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

interface Tag {
  readonly name: string;
  readonly weight: number;
}

interface Box {
  readonly kind: "box";
  readonly label: string;
  readonly note: string | null;
  readonly value: string | Uint8Array;
  readonly size: number;
  readonly isOpen: boolean;
  readonly color: "red" | "blue";
  readonly tags: readonly Tag[];
  readonly inside: readonly Small[];
}

interface Stone {
  readonly kind: "stone";
}

interface Coin {
  readonly kind: "coin";
  readonly name: string;
}

type Small = Stone | Coin;
type Thing = Box | Small;

const label: TextLimits = { name: "the label", min: 1, max: 8, isKey: true };
const note: TextLimits = { name: "the note", min: 0, max: 8 };
const value: TextLimits = { name: "the value", min: 0, max: 10, advice: ", or use putJson" };
const colors = ["red", "blue"] as const;

const tag = record<Tag>((io, it) => ({
  name: io.text(it.name, { ...label, name: "the tag" }),
  weight: io.integer(it.weight, { name: "weight", min: -5, max: 5, advice: "weigh it again" }),
}));

const stone: Definition<Stone> = { kind: "stone", code: 23, fields: () => ({ kind: "stone" }) };
const coin: Definition<Coin> = {
  kind: "coin",
  code: 0,
  since: 4,
  fields: (io, it) => ({ kind: "coin", name: io.text(it.name, label) }),
};
const smallThings = new OneOf<Small>("thing", [stone, coin] as readonly Definition<Small>[]);

const box: Definition<Box> = {
  kind: "box",
  code: 3,
  fields: (io, it) => ({
    kind: "box",
    label: io.text(it.label, label),
    note: io.textOrNull(it.note, note),
    value: io.value(it.value, value),
    size: io.integer(it.size, { name: "size", min: 1, max: 2 ** 48 }),
    isOpen: io.boolean(it.isOpen, "isOpen"),
    color: io.choice(it.color, colors, "color"),
    tags: io.list(it.tags, tag, { name: "tags", item: "tag", max: 2 }),
    inside: io.list(it.inside, smallThings, { name: "inside", item: "thing", max: 2 }),
  }),
};
const things = new OneOf<Thing>("thing", [box, stone, coin] as readonly Definition<Thing>[]);

const full: Box = {
  kind: "box",
  label: "a",
  note: null,
  value: "v",
  size: 300,
  isOpen: true,
  color: "blue",
  tags: [{ name: "t", weight: -5 }],
  inside: [{ kind: "stone" }],
};
const fields: readonly CborValue[] = [3, "a", null, "v", 300, true, 1, [["t", -5]], [[23]]];

Deno.test("one of: an item is an array of its code and its fields, and it round-trips", () => {
  assertEquals(bytesOf(things, full).toHex(), encodeCbor([...fields]).toHex());
  assertEquals(itemFrom(things, encodeCbor([...fields])), full);
  const other: Box = {
    ...full,
    note: "",
    value: Uint8Array.of(1, 2),
    inside: [{ kind: "coin", name: "c" }, { kind: "stone" }],
  };
  assertEquals(itemFrom(things, bytesOf(things, other)), other);
});

/**
 * Invalid values for a box's fields, each with its error message and its encoding. The encoding is null if the value
 * cannot be encoded.
 */
const invalidFields: readonly [field: keyof Box, value: unknown, problem: string, inBytes: CborValue | null][] = [
  ["label", "", "the label is empty; use at least one character", ""],
  ["label", "123456789", "the label has 9 bytes or more; use at most 8", "123456789"],
  ["label", "\u00e4".repeat(5), "the label has 10 bytes or more; use at most 8", "\u00e4".repeat(5)],
  ["label", 7, "the label is a number; give a string", 7],
  ["label", "\ud800", "the label contains a lone surrogate; use well-formed Unicode", null],
  ["note", undefined, "the note is undefined; give a string", null],
  ["value", 7, "the value is a number; give a string or a Uint8Array, or use putJson", 7],
  ["value", null, "the value is null; give a string or a Uint8Array, or use putJson", null],
  ["value", new Uint8Array(11), "the value has 11 bytes or more; use at most 10", new Uint8Array(11)],
  ["value", "\u6c34".repeat(4), "the value has 12 bytes or more; use at most 10", "\u6c34".repeat(4)],
  ["value", "\udc00", "the value contains a lone surrogate; use well-formed Unicode, or bytes", null],
  ["size", 0, `size is 0; use a whole number from 1 to ${2 ** 48}`, 0],
  ["size", 2 ** 48 + 1, `size is ${2 ** 48 + 1}; use a whole number from 1 to ${2 ** 48}`, 2 ** 48 + 1],
  ["size", 1.5, `size is 1.5; use a whole number from 1 to ${2 ** 48}`, 1.5],
  ["size", "1", `size is a string; use a whole number from 1 to ${2 ** 48}`, "1"],
  ["isOpen", 1, "isOpen is a number; give true or false", 1],
  ["color", "green", 'color is "green"; use red, blue', 2],
  ["tags", {}, "tags is an object; give an array", {}],
  ["tags", [full.tags[0], full.tags[0], full.tags[0]], "tags has 3 items; use at most 2", [
    ["t", 1],
    ["t", 1],
    ["t", 1],
  ]],
  ["tags", [full.tags[0], { name: "t", weight: 6 }], "tag 1: weight is 6; weigh it again", [["t", 1], ["t", 6]]],
  ["tags", [{ name: "", weight: 0 }], "tag 0: the tag is empty; use at least one character", [["", 0]]],
  ["inside", [{ kind: "cat" }], 'thing 0: its kind is "cat"; use stone, coin', [[4]]],
  ["inside", [full], 'thing 0: its kind is "box"; use stone, coin', [[...fields]]],
  ["inside", [{ kind: "stone" }, { kind: "coin" }], "thing 1: the label is undefined; give a string", [[23], [0]]],
];

Deno.test("one of: an invalid field is refused with a reason when it is written, and is also refused when it is read", () => {
  const names = ["kind", "label", "note", "value", "size", "isOpen", "color", "tags", "inside"];
  for (const [field, wrong, problem, inBytes] of invalidFields) {
    const thing = { ...full, [field]: wrong } as Thing;
    assertEquals(assertThrows(() => bytesOf(things, thing), ShapeError).message, problem);
    if (inBytes === null) continue;
    const bytes = encodeCbor(fields.with(names.indexOf(field), inBytes));
    const error = assertThrows(() => itemFrom(things, bytes));
    assert(error instanceof ShapeError || error instanceof CborError, `${field} ${JSON.stringify(wrong)}: ${error}`);
  }
});

Deno.test("one of: an unknown kind, an unknown code and a wrong number of fields are refused", () => {
  const write = (item: unknown): Error => assertThrows(() => bytesOf(things, item as Thing), ShapeError);
  bytesOf(things, full);
  assertEquals(write({ kind: "cat" }).message, 'its kind is "cat"; use box, stone, coin');
  assertEquals(write({}).message, "its kind is nothing; use box, stone, coin");
  const others: readonly CborValue[] = [
    [],
    [1],
    [22],
    [24],
    [-1],
    ["3"],
    [23, 1],
    null,
    3,
    "box",
    {},
    [[]],
    fields.slice(0, 8),
    [...fields, 1],
    Array.from({ length: 24 }, () => 3),
  ];
  for (const other of others) {
    assertEquals(
      assertThrows(() => itemFrom(things, encodeCbor(other)), ShapeError).message,
      "this thing is unknown, or has the wrong number of fields",
    );
  }
  assertThrows(() => itemFrom(things, new Uint8Array()), ShapeError);
  for (const other of [[], ["t"], ["t", 1, 1], "t"]) {
    assertThrows(() => itemFrom(tag, encodeCbor(other)), CborError);
  }
});

Deno.test("one of: a code may be above 23", () => {
  for (const code of [24, 255, 256, 70_000]) {
    const shape = new OneOf<Small>("thing", [stone, { ...coin, code }]);
    const item: Coin = { kind: "coin", name: "c" };
    assertEquals(bytesOf(shape, item).toHex(), encodeCbor([code, "c"]).toHex());
    assertEquals(itemFrom(shape, encodeCbor([code, "c"])), item);
    for (const other of [[code], [code, "c", 1], [code + 1, "c"]]) {
      assertThrows(() => itemFrom(shape, encodeCbor(other)), ShapeError, "this thing is unknown");
    }
  }
});

Deno.test("one of: an item may have more than 22 fields", () => {
  for (const count of [22, 23, 24]) {
    const sizes = Array.from({ length: count }, (_, at) => at);
    const limits = { name: "size", min: 0, max: count };
    const shape = new OneOf<{ readonly kind: "row"; readonly sizes?: readonly number[] }>("thing", [{
      kind: "row",
      code: 1,
      fields: (io, it) => ({ kind: "row", sizes: sizes.map((at) => io.integer(it.sizes?.[at] ?? 0, limits)) }),
    }]);
    assertEquals(bytesOf(shape, { kind: "row", sizes }).toHex(), encodeCbor([1, ...sizes]).toHex());
    assertEquals(itemFrom(shape, encodeCbor([1, ...sizes])), { kind: "row", sizes });
  }
});

Deno.test("one of: two kinds cannot share a code", () => {
  const again = { ...stone, kind: "pebble" } as unknown as Definition<Thing>;
  assertThrows(() => new OneOf<Thing>("thing", [...things.definitions, again]), Error, "two things have code 23");
});

Deno.test("one of: all keys of an item are found, including those in lists", () => {
  const thing: Box = { ...full, note: "no key", inside: [{ kind: "coin", name: "c" }, { kind: "stone" }] };
  assertEquals(things.keysOf(thing), ["a", "t", "c"]);
  assertEquals(things.keysOf({ kind: "stone" }), []);
  assertEquals(
    [things.sinceOf({ kind: "stone" }), things.sinceOf(thing)],
    [0, 4],
    "the box contains a coin, which requires version 4",
  );
  const inspector = new FieldInspector();
  things.walk(inspector, thing);
  assertEquals(inspector.count, fields.length - 1, "fields of nested items are not counted");
  assertEquals(things.keysOf({ kind: "box" } as Box), [], "keysOf skips missing fields, which validation reports");
});

Deno.test("one of: a refused item does not affect the next item that is written or read", () => {
  assertThrows(() => bytesOf(things, { ...full, inside: [{ kind: "cat" } as never] }), ShapeError);
  assertEquals(itemFrom(things, bytesOf(things, full)), full);
  assertThrows(() => itemFrom(things, encodeCbor([...fields.slice(0, 8), [[4]]])), ShapeError);
  assertEquals(itemFrom(things, encodeCbor([...fields])), full);
});

slow.test("one of: random items round-trip, and corrupted items are either refused or valid", () => {
  const random = new SeededRandom("things");
  let accepted = 0;
  for (let round = 0; round < scaled(10_000); round++) {
    const bytes = randomBytesOf(box, random);
    assert(isAccepted(things, bytes), bytes.toHex());
    if (isAccepted(things, mutate(random, bytes))) accepted++;
  }
  assert(accepted > scaled(500) && accepted < scaled(9_500), `${accepted} corrupted items were accepted`);
});
