/** Effects that return after their timeout. */
import { assertAlmostEquals, assertEquals } from "@std/assert";
import type { EffectContext } from "../../../../raft/replicate/program/program.ts";
import { test } from "./diaries.ts";
import { slow } from "../../../support/slow.ts";

const options = { size: 1, effectTimeoutMs: 10_000 };

for (const [tookMs, expectedRuns] of [[10_100, 2], [15_000, 2], [25_000, 3]] as const) {
  slow(test)(`an effect that checks its signal and then takes ${tookMs} ms ends`, options, async (cluster) => {
    let runs = 0;
    const send = async (_: unknown, { signal }: EffectContext): Promise<void> => {
      runs++;
      signal.throwIfAborted();
      await cluster.simulation.sleep(tookMs);
    };
    await cluster.startAll({ effects: { send } });
    await cluster.run(({ after }) => after(0, "send"));
    await cluster.simulation.sleep(55_000);
    assertEquals([runs, await cluster.jobs()], [expectedRuns, []]);
  });
}

test("an effect that stops at its timeout is retried, with the same timeout", options, async (cluster) => {
  const durationsMs: number[] = [];
  const send = async (_: unknown, { signal }: EffectContext): Promise<void> => {
    const startMs = cluster.simulation.nowMs;
    await new Promise((end) => signal.onabort = end);
    durationsMs.push(cluster.simulation.nowMs - startMs);
  };
  await cluster.startAll({ effects: { send } });
  await cluster.run(({ after }) => after(0, "send"));
  await cluster.until("three attempts", () => durationsMs.length === 3, 40_000);
  for (const ms of durationsMs) assertAlmostEquals(ms, 10_000, 10);
});
