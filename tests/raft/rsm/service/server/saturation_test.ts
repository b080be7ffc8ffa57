/** Which rounds of answers show that the disks' throughput is the limit. */
import { assertEquals } from "@std/assert";
import { Saturation } from "../../../../../raft/rsm/service/server/saturation.ts";

function rateAfter(...rounds: ([cost: number, gapMs: number] | "idle")[]): number {
  const saturation = new Saturation();
  for (const round of rounds) {
    if (round === "idle") {
      saturation.idle();
      continue;
    }
    const [cost, gapMs] = round;
    saturation.answered(cost / 2, gapMs);
    saturation.answered(cost / 2, 0);
  }
  return saturation.rate;
}

Deno.test("saturation: only a much larger round that takes longer in proportion shows it", () => {
  assertEquals(rateAfter([1_000, 110], [2_000, 200]), 10);
  assertEquals(rateAfter([1_000, 200], [2_000, 200]), Infinity);
  assertEquals(rateAfter([1_000, 100], [2_000, 400]), Infinity);
  assertEquals(rateAfter([1_000, 100], [1_000, 100]), Infinity);
  assertEquals(rateAfter([1_000, 100], "idle", [2_000, 200]), Infinity);
});

Deno.test("saturation: it lasts until two rounds in a row are much faster, or much slower", () => {
  const found: [number, number][] = [[1_000, 100], [2_000, 200]];
  assertEquals(rateAfter(...found, "idle"), 10);
  assertEquals(rateAfter(...found, [2_000, 900], [9_000, 200]), 10);
  assertEquals(rateAfter(...found, [2_000, 900], [2_000, 900]), Infinity);
  assertEquals(rateAfter(...found, [9_000, 200], [9_000, 200]), Infinity);
});
