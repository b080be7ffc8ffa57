/**
 * The steady-load scenario. In the other runs, work is free and the load stops before recovery is checked, so any
 * backlog drains. Here work takes time (`raft/testing/processor.ts`), links are limited, and the load goes on.
 *
 * - "turn-budget": no turn of an event loop does more than a fixed amount of work.
 * - "backlog": under a load below capacity, every backlog shrinks.
 * - "cost": the bytes, work or memory that a task takes are in proportion to its data.
 *
 * @module
 */
import { setThresholds } from "../../support/thresholds.ts";
import { runScenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { steadyCases } from "./cases.ts";
import { type SteadyCase, SteadyWorld } from "./world.ts";

/**
 * Runs a case, by default the one that the seed selects. Failures of the system under test are reported, not thrown.
 */
export async function runSteady(
  seed: number,
  options: RunOptions = {},
  steadyCase = steadyCases[seed % steadyCases.length] as SteadyCase,
): Promise<SeedReport> {
  using _thresholds = setThresholds(steadyCase.thresholds ?? {});
  return await runScenario(seed, options, new SteadyWorld(seed, options, steadyCase));
}
