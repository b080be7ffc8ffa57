import { assertEquals } from "@std/assert";
import { untilLevel } from "./warm_up.ts";

/** Returns the calls of each subject, whose rate is a function of its turn. */
function warm(calls: number, ...rates: ((turn: number) => number)[]): Promise<number[]> {
  const subjects = rates.map((rate) => ({ rate, turn: 0 }));
  return untilLevel(subjects, 30, (subject) => Promise.resolve({ calls, perSecond: subject.rate(++subject.turn) }));
}

Deno.test("bench: a warm-up passes an early plateau", async () => {
  assertEquals(await warm(5_000, () => 1), [100_000]);
});

Deno.test("bench: a warm-up continues for all subjects while the rate of one rises", async () => {
  assertEquals(await warm(100_000, () => 1, (turn) => Math.min(turn, 10)), [1_400_000, 1_400_000]);
});

Deno.test("bench: a warm-up ends at its limit", async () => {
  assertEquals(await warm(100_000, (turn) => 2 ** turn), [3_000_000]);
});
