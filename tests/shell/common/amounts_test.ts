/** Tests amounts with units. A number without a unit is read in the option's default unit. */
import { assertEquals, assertThrows } from "@std/assert";
import {
  bytes,
  days,
  mebibytes,
  milliseconds,
  readAmount,
  type Scale,
  seconds,
} from "../../../shell/common/command.ts";
import { UsageError } from "../../../shell/common/failure.ts";

const max = Number.MAX_SAFE_INTEGER;

const amounts: readonly (readonly [text: string, scale: Scale, amount: number])[] = [
  ["500", milliseconds, 500],
  ["500ms", milliseconds, 500],
  ["5s", milliseconds, 5_000],
  ["1.5 s", milliseconds, 1_500],
  ["0.3s", milliseconds, 300],
  ["2m", milliseconds, 120_000],
  ["1e3", milliseconds, 1_000],
  ["30", seconds, 30_000],
  ["500ms", seconds, 500],
  ["90", days, 90],
  ["90d", days, 90],
  ["100000000", bytes, 100_000_000],
  ["33_554_432", bytes, 33_554_432],
  ["100MB", bytes, 100_000_000],
  ["32MiB", bytes, 33_554_432],
  ["32Mi", bytes, 33_554_432],
  ["136", mebibytes, 136 * 1024 ** 2],
  ["2GiB", mebibytes, 2 * 1024 ** 3],
];

for (const [text, scale, amount] of amounts) {
  Deno.test(`amount: parses ${text} when plain numbers are in ${scale.plain}`, () => {
    assertEquals(readAmount("it", text, scale, 1, max), amount);
  });
}

Deno.test("amount: ambiguous and out-of-range amounts are rejected", () => {
  for (const text of ["", "soon", "-5", "5 years", "5M", "0.5", "0", "5S"]) {
    assertThrows(
      () => readAmount("--timeout", text, milliseconds, 1, max),
      UsageError,
      "write an amount of 1ms or more",
    );
  }
  assertThrows(() => readAmount("--heap", "32M", mebibytes, 1024 ** 2, 1024 ** 3), UsageError, "from 1MiB to 1024MiB");
});
