import { assertEquals, assertThrows } from "@std/assert";
import { CborError, type CborValue, decodeCbor, encodeCbor, maxItems } from "../../../../raft/common/encoding/cbor.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import {
  anyValue,
  boolean,
  bytes,
  checked,
  converted,
  decode,
  encode,
  flatList,
  fromValue,
  inline,
  integer,
  knownFromBytes,
  type Layout,
  list,
  nullable,
  optional,
  struct,
  text,
  toValue,
  union,
  unsigned,
} from "../../../../raft/common/encoding/layout.ts";

function assertEncodes<Item>(layout: Layout<Item>, item: Item, value: CborValue): void {
  assertEquals(decodeCbor(encode(layout, item)), value);
  assertEquals(decode(layout, encodeCbor(value)), item);
  assertEquals(toValue(layout, item), value);
  assertEquals(fromValue(layout, value), item);
}

function assertRefuses<Item>(layout: Layout<Item>, value: CborValue, message: string): void {
  assertThrows(() => decode(layout, encodeCbor(value)), CborError, message);
  assertThrows(() => fromValue(layout, value), ShapeError, message);
}

Deno.test("a struct is an array of its fields in the declared order, with inline fields flattened", () => {
  const layout = struct({ name: nullable(text), at: inline({ x: unsigned, y: boolean }), data: list(bytes) });
  const data = [new Uint8Array([7])];
  assertEncodes(layout, { data, at: { y: true, x: 1 }, name: "a" }, ["a", 1, true, data]);
  assertEncodes(layout, { name: null, at: { x: 0, y: false }, data: [] }, [null, 0, false, []]);
  assertRefuses(layout, ["a", 1, true], "must have 4 items, found 3");
  assertRefuses(layout, ["a", 1, true, [], 0], "must have 4 items, found 5");
  assertRefuses(layout, ["a", -1, true, []], "an unsigned integer expected");
  assertThrows(() => decode(unsigned, new Uint8Array([1, 1])), CborError, "1 bytes after the item");
});

Deno.test("optional fields are omitted from the end, and decode as their absent value", () => {
  const layout = struct<{ id: number; by: number | null; note?: string }>({
    id: unsigned,
    by: optional(unsigned, null),
    note: optional(text),
  });
  assertEncodes(layout, { id: 1, by: null }, [1]);
  assertEncodes(layout, { id: 1, by: 0 }, [1, 0]);
  assertEncodes(layout, { id: 1, by: 2, note: "" }, [1, 2, ""]);
  assertEquals(toValue(layout, { id: 1, by: null, note: "has no position" }), [1]);
  assertRefuses(layout, [1, null], "an unsigned integer expected");
  assertRefuses(layout, [1, 2, "", 3], "must have 1 to 3 items, found 4");
  assertThrows(() => struct({ first: optional(text), second: text }), Error, "must come last");
});

type Step = { kind: "stop" } | { kind: "go"; steps: number };

Deno.test("a union starts with the variant's code, and leaves room for a checksum if it has one", () => {
  const steps = union<Step>("step", "kind", { stop: [1, {}], go: [30, { steps: unsigned }] });
  assertEncodes(steps, { kind: "stop" }, [1]);
  assertEncodes(steps, { kind: "go", steps: 2 }, [30, 2]);
  assertEquals([1, 2].map(steps.has), [true, false]);
  assertRefuses(steps, [2], "step 2 is unknown");
  assertRefuses(steps, [30], "step 30 must have 2 items, found 1");
  const summed = union<Step>("step", "kind", { stop: [1, {}], go: [2, { steps: unsigned }] }, { hasChecksum: true });
  assertEquals(decodeCbor(new Uint8Array([...encode(summed, { kind: "go", steps: 5 }), 9])), [2, 5, 9]);
  assertRefuses(summed, [2, 5], "must have 3 items, found 2");
  assertThrows(() => union<Step>("step", "kind", { stop: [1, {}], go: [1, { steps: unsigned }] }), Error, "same code");
});

Deno.test("checks reject decoded items, and conversions apply in both directions", () => {
  for (const valid of [1, 3]) assertEncodes(integer("size", 1, 3), valid, valid);
  for (const invalid of [0, 4]) assertRefuses(integer("size", 1, 3), invalid, "size must be an integer from 1 to 3");
  assertRefuses(checked(text, (name) => name === "" && "no name"), "", "no name");
  assertEncodes(converted(anyValue, (count: number) => `${count}`, Number), 12, "12");
  assertThrows(() => fromValue(text, undefined), ShapeError);
});

Deno.test("toValue builds values beyond the item limit, so that callers can measure them", () => {
  const rows = [0, 1].map(() => new Array<number>(maxItems / 2).fill(1));
  assertEquals(toValue(list(list(unsigned)), rows), rows);
});

Deno.test("layout: a flat list holds whole rows", () => {
  const rows = flatList({ name: text, by: integer("by", -9, 9) });
  const items = [{ name: "a", by: -9 }, { name: "b", by: 2 }];
  assertEquals(toValue(rows, items), ["a", -9, "b", 2]);
  assertEquals(fromValue(rows, ["a", -9, "b", 2]), items);
  assertThrows(() => fromValue(rows, ["a", 1, "b"]), ShapeError, "groups of 2");
  assertThrows(() => fromValue(rows, ["a", -10]), ShapeError, "from -9 to 9");
});

Deno.test("layout: only an extensible array may have more items, and none may have fewer", () => {
  const fields = { name: text, size: optional(unsigned) };
  const extensible = list(struct(fields, { isExtensible: true }));
  assertEquals(fromValue(extensible, [["a", 1, ["later"], 2], ["b"]]), [{ name: "a", size: 1 }, { name: "b" }]);
  assertThrows(() => fromValue(extensible, [[]]), ShapeError, "found 0");
  assertThrows(() => fromValue(struct(fields), ["a", 1, 2]), ShapeError, "found 3");
});

Deno.test("layout: bytes that are no CBOR differ from a mismatch, and from an unknown variant", () => {
  const variants = union<{ kind: "one"; name: string }>("item", "kind", { one: [1, { name: text }] });
  assertEquals(knownFromBytes(variants, encodeCbor([1, "a"])), { kind: "one", name: "a" });
  for (const other of [[], [2, "a"], ["header"]]) assertEquals(knownFromBytes(variants, encodeCbor(other)), null);
  for (const wrong of [[1, 2], "a"]) assertThrows(() => knownFromBytes(variants, encodeCbor(wrong)), ShapeError);
  assertThrows(() => knownFromBytes(variants, encodeCbor([1, "ab"]).subarray(0, -1)), CborError);
});
