/** The core is safe in every state of each scenario's larger bounds. */
import { assert } from "@std/assert";
import { isScaled } from "../support/scaled.ts";
import { loadCore } from "./core_copy.ts";
import { explore } from "./explore.ts";
import { describeResult } from "./report.ts";
import { largerScenarioOf, scenarioNames } from "./scenarios.ts";

const core = await loadCore();

// All of them take minutes. The gate runs this file after an edit, and gets the smallest.
for (const name of isScaled ? ["non-voters"] : scenarioNames) {
  Deno.test(`explorer: every state of ${name} is safe within larger bounds`, () => {
    const result = explore(core, largerScenarioOf(name));
    assert(result.kind === "safe", `${describeResult(result)}\nRepeat it with: deno task sim:explore ${name} --larger`);
    console.log(describeResult(result));
  });
}
