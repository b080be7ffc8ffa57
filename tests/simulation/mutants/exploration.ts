/**
 * Tries a mutant of the core with the explorer, which needs neither a seed nor luck; see `tests/explorer/explore.ts`.
 *
 * @module
 */
import { type Core, loadCore } from "../../explorer/core_copy.ts";
import { explore } from "../../explorer/explore.ts";
import { scenarioOf } from "../../explorer/scenarios.ts";
import { editsOf, type Mutant, patched } from "./mutant.ts";
import type { Trial } from "./trial.ts";

/** A mutant may have endlessly many states. This is about twice as many as the largest scenario has without one. */
const maxStates = 2_000_000;

/** Whether a mutant changes only the core. */
export function isInCore(mutant: Mutant): boolean {
  return editsOf(mutant).every(({ file }) => file.startsWith("raft/core/"));
}

/** Loads the explorer's copy of the core, with a mutant in it. */
export function loadMutatedCore(mutant: Mutant): Promise<Core> {
  return loadCore((file, text) => editsOf(mutant).filter((edit) => edit.file === file).reduce(patched, text));
}

/** Explores the scenario that a mutant names. Returns null if it names none, or breaks no invariant there. */
export async function exploreMutant(mutant: Mutant): Promise<Trial | null> {
  if (mutant.exploredIn === undefined) return null;
  const startedMs = performance.now();
  const result = explore(await loadMutatedCore(mutant), scenarioOf(mutant.exploredIn), { maxStates });
  if (result.kind !== "violated") return null;
  const verdict = { kind: "explored", invariant: result.violation.invariant, steps: result.trace.length } as const;
  return { verdict, tookMs: performance.now() - startedMs };
}
