import { assertEquals, assertMatch } from "@std/assert";
import {
  describeNumber,
  describeType,
  integerProblem,
  type TextLimits,
  textProblem,
  utf8Bytes,
  valueProblem,
} from "../../../../raft/common/encoding/fields.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { slow } from "../../../support/slow.ts";

const encoder = new TextEncoder();

slow.test("fields: a string is accepted exactly when its UTF-8 size is within the limits", () => {
  const random = new SeededRandom("texts");
  for (let round = 0; round < 20_000; round++) {
    const letters = random.pick(["a", "a\u00e4", "a\u00e4\u6c34\uffff", "\u{1f600}a\u6c34"]);
    const text = Array.from({ length: random.integer(20) }, () => random.pick([...letters])).join("");
    const { length } = encoder.encode(text);
    assertEquals(utf8Bytes(text), length);
    assertEquals(utf8Bytes(text.repeat(10)), 10 * length);
    const limits: TextLimits = { name: "it", min: random.pick([0, 1]), max: random.integer(40) };
    const isFine = length >= limits.min && length <= limits.max;
    assertEquals(textProblem(text, limits) === null, isFine, `${JSON.stringify(text)} ${JSON.stringify(limits)}`);
    assertEquals(valueProblem(text, limits) === null, length <= limits.max);
    assertEquals(valueProblem(encoder.encode(text), limits) === null, length <= limits.max);
  }
  const key: TextLimits = { name: "the key", min: 1, max: 4096 };
  assertMatch(textProblem("\ud800", key) ?? "", /^the key contains a lone surrogate/);
  assertMatch(textProblem("a\udc00b", key) ?? "", /^the key contains a lone surrogate/);
});

Deno.test("fields: a number is accepted if it is an integer within the bounds", () => {
  const limits = { name: "limit", min: -2, max: 9 };
  for (const number of [-2, 0, 9]) assertEquals(integerProblem(number, limits), null);
  for (const wrong of [-3, 10, 0.5, NaN, Infinity, "3", null, undefined, {}, 3n]) {
    assertEquals(integerProblem(wrong, limits), `limit is ${describeNumber(wrong)}; use a whole number from -2 to 9`);
  }
  assertEquals(integerProblem(10, { ...limits, advice: "use a smaller limit" }), "limit is 10; use a smaller limit");
});

Deno.test("fields: error messages describe an invalid value by its type", () => {
  const named: readonly (readonly [unknown, string])[] = [
    [null, "null"],
    [undefined, "undefined"],
    [[1], "an array"],
    [{}, "an object"],
    [7, "a number"],
    [1n, "a bigint"],
    [Symbol("s"), "a symbol"],
    [() => {}, "a function"],
  ];
  for (const [value, name] of named) assertEquals(describeType(value), name);
  assertEquals([describeNumber(NaN), describeNumber("1")], ["NaN", "a string"]);
});
