import { assertEquals } from "@std/assert";
import { decodeV8Number, encodeV8Number } from "../../../../kv/state/open_kv/v8_numbers.ts";
import { mutate } from "../../../../kv/state/open_kv/mutations.ts";
import { deserialize, serialize } from "node:v8";
import { bytesOf, mutation, u64, v8 } from "../../connect/store.ts";

const numbers = [
  0,
  -0,
  1,
  -1,
  127,
  128,
  2 ** 31 - 1,
  -(2 ** 31),
  2 ** 31,
  2 ** 32,
  1.5,
  NaN,
  Infinity,
  -Infinity,
  1e300,
];
const bigints = [0n, 1n, -1n, 2n ** 63n, 2n ** 64n, -(2n ** 64n), 12_345_678_901_234_567_890n, 2n ** 8000n + 7n];

Deno.test("Deno KV's sums: numbers are decoded and encoded in the same way as in V8", () => {
  for (const value of [...numbers, ...bigints]) {
    assertEquals(decodeV8Number(new Uint8Array(serialize(value))), value);
    assertEquals(deserialize(encodeV8Number(value)), value);
  }
  for (const value of bigints) assertEquals(encodeV8Number(value), new Uint8Array(serialize(value)));
  for (const value of ["1", null, {}, [], true, 2n ** 9000n]) {
    assertEquals(decodeV8Number(new Uint8Array(serialize(value))), null);
  }
  const encoded = encodeV8Number(2n ** 64n);
  for (const length of [0, 1, 2, 3, 4, encoded.length - 1]) {
    assertEquals(decodeV8Number(encoded.subarray(0, length)), null);
  }
});

Deno.test("Deno KV's sums: each combination of operands gives the expected result or error message", () => {
  const max = 2n ** 64n - 1n;
  const limits = (min: number | bigint, max: number | bigint, sumClamp = false) => ({
    sumMin: v8(min).data,
    sumMax: v8(max).data,
    sumClamp,
  });
  const types = "Min/max parameters have different types than the operand";
  const cases = [
    ["sum", null, u64(5n), u64(5n)],
    ["sum", u64(max), u64(2n), u64(1n)],
    ["min", u64(3n), u64(2n), u64(2n)],
    ["max", u64(3n), u64(2n), u64(3n)],
    ["min", null, u64(2n), u64(2n)],
    ["min", u64(3n), v8(2), "Failed to perform 'min' mutation on a non-U64 operand"],
    ["max", v8(3), u64(2n), "Failed to perform 'max' mutation on a non-U64 value in the database"],
    ["sum", v8(3), u64(2n), "Failed to perform 'sum' mutation on a non-U64 value in the database"],
    ["sum", u64(3n), v8(2), "Cannot sum KvU64 with Number"],
    ["sum", u64(3n), v8(2n), u64(5n)],
    ["sum", u64(3n), v8(-2n), "Cannot sum KvU64 with BigInt"],
    ["sum", v8(3n), v8(2), "Cannot sum BigInt with Number"],
    ["sum", v8("3"), v8(2), "unsupported value type"],
    ["sum", v8(3), v8("2"), "Some of the parameters are not valid V8 values"],
    ["sum", bytesOf("3"), v8(2), "unsupported value type"],
    ["sum", v8(3), v8(2.5), v8(5.5)],
    ["sum", v8(3n), v8(-5n), v8(-2n)],
    ["sum", null, v8(2n), v8(2n)],
    ["sum", v8(3n), v8(2n), v8(5n), limits(0n, 5n)],
    ["sum", v8(3n), v8(2n), "The result of a Sum operation would exceed its range limit", limits(0n, 4n)],
    ["sum", v8(3.5), v8(2.5), v8(4.5), limits(0.5, 4.5, true)],
    ["sum", v8(3.5), v8(-9.5), v8(0.5), limits(0.5, 4.5, true)],
    ["sum", v8(3), v8(2), types, limits(0n, 4n)],
    ["set", null, null, "Invalid mutation kind or arguments."],
    ["set", null, { data: new Uint8Array(7), encoding: 2 }, "Invalid mutation kind or arguments."],
    ["set", null, { data: new Uint8Array(7), encoding: 4 }, "Invalid mutation kind or arguments."],
  ] as const;
  for (const [type, before, value, expected, more] of cases) {
    assertEquals(mutate(mutation(type, "key", value, more), before), expected);
  }
  assertEquals(mutate({ ...mutation("set", "key", u64(1n)), type: 6 }, null), "Invalid mutation kind or arguments.");
});
