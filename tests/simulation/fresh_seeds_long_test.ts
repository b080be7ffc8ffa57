/** Continues the swarm of `swarm_long_test.ts`, with seeds that `test:weekly` derives from the commit. */
import { assertEquals } from "@std/assert";
import { freshSeed } from "../support/seeds.ts";
import { runSeed } from "./run_seed.ts";
import { steadyCases } from "./steady/cases.ts";

const seedCount = 44;
/** Mean duration of the fault phase, in milliseconds of virtual time. */
const chaosMs = 60_000;

for (let number = 1; number <= seedCount; number++) {
  const seed = freshSeed(steadyCases.length + number);
  // The scenarios take most of a seed's time. Consecutive seeds run each steady case once.
  const skipScenarios = number > steadyCases.length;
  Deno.test(`the swarm finds no violation with seed ${seed}`, async () => {
    const { violation } = await runSeed(seed, { chaosMs, skipScenarios });
    assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace --chaos ${chaosMs}`);
  });
}
