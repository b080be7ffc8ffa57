/** The sequence numbers with which new and restored clusters start. */
import { assert, assertEquals, assertGreater, assertLess } from "@std/assert";
import { maxCounter } from "../../../../raft/common/encoding/fields.ts";
import {
  clusterScale,
  firstSequence,
  sequenceAfterLoss,
  shardScale,
  skippedNumbers,
} from "../../../../raft/rsm/service/sequence.ts";
import { rulesOf } from "../../../../raft/legacy/versions.ts";
import { firstSequenceUnder, sequenceAfterLossUnder } from "../../../../raft/legacy/sessions.ts";

const dayMs = 86_400_000;
const nowMs = Date.UTC(2027, 0);
const step = 2 ** 39;
const [version9, version12] = [rulesOf(9), rulesOf(12)];
const scales = [clusterScale, shardScale];

Deno.test("sequence: the results of the formulas must never change, because they affect the replicated state", () => {
  assertEquals(firstSequenceUnder(version12, nowMs), 115_120_742_400_000);
  assertEquals(sequenceAfterLossUnder(version9, 7, nowMs - dayMs, nowMs), 115_120_742_400_000 + step);
  assertEquals(firstSequence(nowMs, clusterScale), 115_120_742_400_000 + 63 * step);
  assertEquals(sequenceAfterLoss(7, nowMs - dayMs, nowMs, clusterScale), 115_120_742_400_000 + 64 * step);
  assertEquals(firstSequence(nowMs, shardScale), 28_780_185_600_000 - step);
  assertEquals(sequenceAfterLoss(7, nowMs - dayMs, nowMs, shardScale), 28_780_185_600_000);
});

Deno.test("sequence: a restore resumes at the number of its time, whichever backup it is given", () => {
  for (const scale of scales) {
    const backups = [{ sequence: firstSequence(nowMs, scale) + 9, savedMs: nowMs }];
    let timeMs = nowMs;
    for (const pauseMs of [1, 1_000, 60 * dayMs, 1, 500 * dayMs, 1_000]) {
      timeMs += pauseMs;
      const resumed = new Set(
        backups.map(({ sequence, savedMs }) => sequenceAfterLoss(sequence, savedMs, timeMs, scale)),
      );
      assertEquals(resumed.size, 1);
      const [sequence = 0] = resumed;
      assertGreater(sequence, Math.max(...backups.map(({ sequence }) => sequence)));
      // Until its first command, a restored state has the cluster time of its backup.
      backups.push({ sequence, savedMs: nowMs }, { sequence: sequence + 9, savedMs: timeMs });
    }
  }
});

Deno.test("sequence: a restore of the oldest backup exceeds 64 restores in a row by 0.17.0", () => {
  const first = firstSequenceUnder(version12, nowMs);
  let sequence = first;
  for (let day = 0; day < 64; day++) {
    sequence = sequenceAfterLossUnder(version9, sequence, nowMs + day * dayMs, nowMs + (day + 1) * dayMs) + 1_000;
  }
  assertGreater(sequenceAfterLoss(first, nowMs, nowMs + 64 * dayMs + 1_000, clusterScale), sequence);
});

Deno.test("sequence: a state that is ahead of the clock stays ahead, and further losses do not add to its lead", () => {
  for (const scale of scales) {
    const first = sequenceAfterLoss(0, nowMs, nowMs, scale) + 70 * step;
    let sequence = first;
    for (let second = 0; second < 1_000; second++) {
      const next = sequenceAfterLoss(sequence + 5, nowMs + second * 1_000, nowMs + (second + 1) * 1_000, scale);
      assertGreater(next, sequence + 5);
      sequence = next;
    }
    assertLess(sequence, first + step);
  }
});

Deno.test("sequence: with a clock that is decades off, a first restore skips the numbers of any lost commands and leaves enough unused numbers", () => {
  for (const scale of scales) {
    const sequence = firstSequence(nowMs, scale);
    for (const clockMs of [Date.UTC(2000, 0), nowMs - 1, nowMs, 13 * 2 ** 38 - 1]) {
      const next = sequenceAfterLoss(sequence, nowMs, clockMs, scale);
      assert(next >= sequence + skippedNumbers && next < maxCounter - 2 ** 44, `at ${clockMs}`);
    }
  }
});

Deno.test("sequence: a clock in 1970 or beyond 2083 neither lowers nor exhausts the numbers", () => {
  for (const scale of scales) {
    const sequence = firstSequence(nowMs, scale);
    for (const clockMs of [0, Date.UTC(2100, 0), 8e15]) {
      const next = sequenceAfterLoss(sequence, nowMs, clockMs, scale);
      assert(next > sequence && next < maxCounter - 2 ** 44, `at ${clockMs}`);
    }
  }
});

Deno.test("sequence: up to cluster version 12, the offset of a recovery grows to 64 steps, and stays there", () => {
  const resumed = [62, 63, 64].map((steps) =>
    sequenceAfterLossUnder(version12, firstSequenceUnder(version12, nowMs - dayMs) + steps * step, nowMs - dayMs, nowMs)
  );
  assertEquals(resumed, [63, 64, 64].map((steps) => firstSequenceUnder(version12, nowMs) + steps * step));
});
