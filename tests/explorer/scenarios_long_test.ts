/** The core is safe in every state of each scenario, and each mutant that names a scenario is not. */
import { assert, assertEquals } from "@std/assert";
import { catalogue } from "../simulation/mutants/catalogue.ts";
import { exploreMutant } from "../simulation/mutants/exploration.ts";
import { loadCore } from "./core_copy.ts";
import { explore } from "./explore.ts";
import { describeResult } from "./report.ts";
import { scenarioNames, scenarioOf } from "./scenarios.ts";

const core = await loadCore();

for (const name of scenarioNames) {
  Deno.test(`explorer: every state of ${name} is safe`, () => {
    const result = explore(core, scenarioOf(name));
    assert(result.kind === "safe", `${describeResult(result)}\nRepeat it with: deno task sim:explore ${name}`);
  });
}

// `sim:mutants` would not fail: it passes such a mutant on to the simulation.
Deno.test("explorer: it catches every mutant that names a scenario", async () => {
  const survivors = [];
  for (const mutant of catalogue.filter(({ exploredIn }) => exploredIn !== undefined)) {
    if (await exploreMutant(mutant) === null) survivors.push(mutant.name);
  }
  assertEquals(survivors, []);
});
