/** The sequence numbers with which new and restored clusters start. */
import { assert, assertEquals } from "@std/assert";
import { maxCounter } from "../../../../raft/common/encoding/fields.ts";
import {
  clusterScale,
  firstSequence,
  sequenceAfterLoss,
  skippedNumbers,
} from "../../../../raft/rsm/service/sequence.ts";

const dayMs = 86_400_000;
const nowMs = Date.UTC(2027, 0);

Deno.test("sequence: the results of the formulas must never change, because they affect the replicated state", () => {
  assertEquals(firstSequence(nowMs), 115_120_742_400_000);
  assertEquals(sequenceAfterLoss(7, nowMs - dayMs, nowMs), 115_120_742_400_000 + 2 ** 39);
});

Deno.test("sequence: whichever backup is restored, the restored cluster issues higher numbers than earlier clusters", () => {
  const first = firstSequence(nowMs - 90 * dayMs);
  for (const sequence of [0, first, sequenceAfterLoss(first, nowMs - 9 * dayMs, nowMs - 8 * dayMs)]) {
    const yesterdays = sequenceAfterLoss(sequence + 100, nowMs - dayMs, nowMs);
    const todays = sequenceAfterLoss(sequence + 200, nowMs - 1000, nowMs + 1000);
    const again = sequenceAfterLoss(sequence + 100, nowMs - dayMs, nowMs + 2000);
    assert(firstSequence(nowMs) < yesterdays && yesterdays < todays && todays < again);
  }
});

Deno.test("sequence: whatever the clock shows, a restore skips the numbers of any lost commands and leaves enough unused numbers", () => {
  const sequence = firstSequence(nowMs);
  for (const clockMs of [0, nowMs - 1, nowMs, Date.UTC(2100, 0), 8e15]) {
    const next = sequenceAfterLoss(sequence, nowMs, clockMs);
    assert(next >= sequence + skippedNumbers && next < maxCounter - 2 ** 44, `at ${clockMs}`);
  }
});

Deno.test("sequence: the offset of a recovery grows to 64 steps, and stays there", () => {
  const step = 2 ** 39;
  const resumed = [62, 63, 64].map((steps) =>
    sequenceAfterLoss(firstSequence(nowMs - dayMs) + steps * step, nowMs - dayMs, nowMs, clusterScale)
  );
  assertEquals(resumed, [63, 64, 64].map((steps) => firstSequence(nowMs) + steps * step));
});
