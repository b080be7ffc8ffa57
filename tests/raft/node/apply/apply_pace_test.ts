/** The measured pace of a state machine. */
import { assertEquals } from "@std/assert";
import { ApplyPace } from "../../../../raft/node/apply/apply_pace.ts";

function measured() {
  let nowMs = 0;
  let index = 0;
  const pace = new ApplyPace({ monotonicMs: () => nowMs });
  const pass = (ms, entries, isBusy = true) => {
    nowMs += ms;
    index += entries;
    pace.observe(index, isBusy);
  };
  pass(0, 0);
  return { pace, pass };
}

Deno.test("apply pace: idle time and restored entries do not count", () => {
  const { pace, pass } = measured();
  assertEquals(pace.meanMs, 0);
  pass(10, 2, false);
  pass(9_000, 500);
  pass(2, 1);
  assertEquals([pace.entries, pace.meanMs], [3, 4]);
});

Deno.test("apply pace: the sustained pace is the fastest of six fresh samples", () => {
  const { pace, pass } = measured();
  for (let tick = 0; tick < 10; tick++) pass(100, 0);
  for (const entries of [1, 5, 10, 5, 5]) pass(50, entries);
  assertEquals(pace.sustainedMs, 0);
  pass(50, 5);
  assertEquals(pace.sustainedMs, 5);
  pace.restartSustained();
  assertEquals(pace.sustainedMs, 0);
});

Deno.test("apply pace: a slow entry is forgotten", () => {
  const { pace, pass } = measured();
  pass(5_000, 1);
  for (let sample = 0; sample < 6; sample++) pass(1, 1_024);
  assertEquals([pace.entries, pace.meanMs], [6 * 1_024, 1 / 1_024]);
});

Deno.test("apply pace: a slow entry counts while it runs, and afterwards only if there is another", () => {
  const { pace, pass } = measured();
  pass(2, 2);
  pass(998, 0);
  assertEquals(pace.meanMs, 500);
  pass(2, 1);
  assertEquals(pace.meanMs, 1);
  pass(598, 1);
  assertEquals(pace.meanMs, 200);
});
