/** The seeded model test; see `tests/simulation/collections/model/model.ts`. */
import { assertEquals } from "@std/assert";
import { gateSeeds, replayCommand, runModel } from "../../simulation/collections/model/model.ts";
import { collectionSituations } from "../../simulation/collections/situations.ts";
import { Counters } from "../../simulation/reports/counters.ts";
import { slow } from "../../support/slow.ts";

async function passingRun(seed: number) {
  const report = await runModel(seed);
  assertEquals(report.violation, null, `replay: ${replayCommand(seed)}`);
  return report;
}

Deno.test("collections: a run of the model passes", async () => {
  await passingRun(1);
});

slow.test("collections: the runs of the model pass, and reach each situation", async () => {
  const counters = new Counters();
  for (let seed = 1; seed <= gateSeeds; seed++) counters.addAll((await passingRun(seed)).counts);
  assertEquals(collectionSituations.filter((name) => counters.of(name) === 0), [], "These never happened");
});

slow.test("collections: a seed determines its run of the model", async () => {
  const [first, second] = [await passingRun(2), await passingRun(2)];
  assertEquals([second.traceHash, second.counts], [first.traceHash, first.counts]);
});
