/**
 * The cases of the steady-load scenario. Each seed runs one of them.
 *
 * @module
 */
import { faultsUnderLoad } from "./faults.ts";
import type { SteadyCase } from "./world.ts";

export const steadyCases: readonly SteadyCase[] = [
  faultsUnderLoad,
];
