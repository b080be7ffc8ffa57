/**
 * Tests that the stand-ins for `@std` packages, which are used when JSR is unreachable, behave like the real packages
 * in the features that Balsa uses. These tests pass with both the stand-ins and the real packages.
 */
import {
  assert,
  assertAlmostEquals,
  assertArrayIncludes,
  assertEquals,
  assertGreater,
  assertGreaterOrEqual,
  assertInstanceOf,
  AssertionError,
  assertLess,
  assertLessOrEqual,
  assertMatch,
  assertNotEquals,
  assertNotStrictEquals,
  assertRejects,
  assertStrictEquals,
  assertStringIncludes,
  assertThrows,
} from "@std/assert";
import { unicodeWidth } from "@std/cli/unicode-width";
import { decodeHex, encodeHex } from "@std/encoding/hex";
import { stub } from "@std/testing/mock";

class Odd extends Error {
  constructor(readonly value: number) {
    super(`odd: ${value}`);
  }
}

Deno.test("@std/assert: each assertion passes where it should", async () => {
  assert(true);
  assertEquals(
    { a: [1, { b: new Uint8Array([2]) }], c: undefined },
    { a: [1, { b: new Uint8Array([2]) }], c: undefined },
  );
  assertEquals(new Map([["a", new Set([1])]]), new Map([["a", new Set([1])]]));
  assertEquals(NaN, NaN);
  assertNotEquals<unknown>({ a: undefined }, {});
  assertStrictEquals("a", "a");
  assertNotStrictEquals([1], [1]);
  assertArrayIncludes([{ a: 1 }, { a: 2 }], [{ a: 2 }]);
  assertAlmostEquals(0.1 + 0.2, 0.3);
  assertAlmostEquals(1, 1.4, 0.5);
  assertGreater(2, 1);
  assertGreaterOrEqual(2n, 2n);
  assertLess("a", "b");
  assertLessOrEqual(1, 1);
  assertMatch("abc", /b/);
  assertStringIncludes("abc", "bc");
  const error = assertThrows(
    () => {
      throw new Odd(3);
    },
    Odd,
    "odd",
  );
  const value: number = error.value;
  assertEquals(value, 3);
  const rejected = await assertRejects(() => Promise.reject(new Odd(5)), Odd, "5");
  assertEquals(rejected.value, 5);
  assertEquals(
    assertThrows(() => {
      throw "not an error";
    }),
    "not an error",
  );
  const unknown: unknown = error;
  assertInstanceOf(unknown, Odd);
  assertEquals(unknown.value, 3);
});

const failing: [name: string, run: () => unknown, message: string][] = [
  ["assert", () => assert(0, "words"), "words"],
  ["assertEquals", () => assertEquals([1, { a: 2 }], [1, { a: 3 }], "words"), "Values are not equal: words"],
  ["assertEquals of classes", () => assertEquals<unknown>(new Odd(1), { value: 1 }), "Values are not equal."],
  ["assertNotEquals", () => assertNotEquals({ a: 1 }, { a: 1 }, "words"), "words"],
  ["assertStrictEquals", () => assertStrictEquals([1], [1]), "same structure but are not reference-equal."],
  ["assertStrictEquals of strings", () => assertStrictEquals("a", "b"), "Values are not strictly equal."],
  ["assertNotStrictEquals", () => assertNotStrictEquals(1, 1), "not be strictly equal to: 1"],
  ["assertArrayIncludes", () => assertArrayIncludes([1, 2], [2, 3], "words"), "words"],
  ["assertAlmostEquals", () => assertAlmostEquals(1, 1.1), "to be close to"],
  ["assertGreater", () => assertGreater(1, 1), "Expect 1 > 1"],
  ["assertGreaterOrEqual", () => assertGreaterOrEqual(1, 2), "Expect 1 >= 2"],
  ["assertLess", () => assertLess(1, 1), "Expect 1 < 1"],
  ["assertLessOrEqual", () => assertLessOrEqual(2, 1), "Expect 2 <= 1"],
  ["assertMatch", () => assertMatch("a", /b/), 'Expected actual: "a" to match: "/b/".'],
  ["assertStringIncludes", () => assertStringIncludes("a", "b"), 'Expected actual: "a" to contain: "b".'],
  ["assertInstanceOf", () => assertInstanceOf({}, Odd), 'to be an instance of "Odd" but was "Object".'],
  ["assertThrows", () => assertThrows(() => {}), "Expected function to throw."],
  [
    "assertThrows by class",
    () => assertThrows(() => assert(false), Odd),
    'to be instance of "Odd", but was "AssertionError"',
  ],
  [
    "assertThrows by message",
    () => assertThrows(() => assert(false, "a"), Error, "b"),
    'message to include "b", but got',
  ],
];

for (const [name, run, message] of failing) {
  Deno.test(`@std/assert: ${name} fails where it should`, () => {
    assertThrows(run, AssertionError, message);
  });
}

Deno.test("@std/assert: assertRejects fails where it should", async () => {
  const resolving = () => assertRejects(() => Promise.resolve(1));
  await assertRejects(resolving, AssertionError, "Expected function to reject.");
  const throwing = () =>
    assertRejects(() => {
      throw new Odd(1);
    });
  await assertRejects(throwing, AssertionError, "Function throws when expected to reject.");
  const ofOtherClass = () => assertRejects(() => Promise.reject(new Error("a")), Odd);
  await assertRejects(ofOtherClass, AssertionError, 'to be instance of "Odd", but was "Error"');
});

Deno.test("@std/encoding: encodes and decodes hex", () => {
  const bytes = new Uint8Array([0, 1, 127, 128, 255]);
  assertEquals(encodeHex(bytes), "00017f80ff");
  assertEquals(decodeHex("00017F80ff"), bytes);
  assertEquals(encodeHex("é"), "c3a9");
  assertThrows(() => decodeHex("0g"), TypeError);
  assertThrows(() => decodeHex("012"), RangeError);
});

Deno.test("@std/cli: unicodeWidth returns the width of a string in terminal columns", () => {
  const widths = {
    "": 0,
    "key": 3,
    "颜色": 4,
    "ｱ": 1,
    "한": 2,
    "e\u0301": 1,
    "\u00ad": 1,
    "\t\n": 0,
    "👩\u200d🔬": 4,
    "…": 1,
  };
  for (const [text, width] of Object.entries(widths)) assertEquals(unicodeWidth(text), width, JSON.stringify(text));
});

Deno.test("@std/testing: stub replaces a method until it is disposed, and cannot be nested", () => {
  const numbers = { next: (value: number) => value + 1 };
  const original = numbers.next;
  {
    using _next = stub(numbers, "next", (value) => value + 2);
    assertEquals(numbers.next(1), 3);
    assertThrows(() => stub(numbers, "next", () => 0), Error, "already spying");
  }
  assertStrictEquals(numbers.next, original);
});
