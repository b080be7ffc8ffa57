/** A focused run as a step of a test. */
import { assertEquals } from "@std/assert";
import type { FocusName } from "./plans/focused_plans.ts";
import type { SeedReport } from "./reports/seed_report.ts";
import { runSeed } from "./run_seed.ts";

/** Checks a focused run, and returns its counts. */
export async function passingRun(seed: number, focus: FocusName): Promise<SeedReport["counts"]> {
  const { violation, counts } = await runSeed(seed, { focus });
  assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace --focus ${focus}`);
  return counts;
}
