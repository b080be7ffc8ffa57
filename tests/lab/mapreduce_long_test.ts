/**
 * Runs each scenario of the MapReduce suite of MIT 6.5840 once, and checks that the scenario meets its official time
 * limit.
 */
import { assertLess } from "@std/assert";
import { mapReduceCases } from "./scenarios/mapreduce.ts";

for (const { name, limitMs, run } of mapReduceCases) {
  Deno.test(`lab: mapreduce ${name}`, async () => {
    const startedAtMs = performance.now();
    await run();
    assertLess(performance.now() - startedAtMs, limitMs);
  });
}
