/**
 * Short runs of the simulation (`tests/simulation/`), for comparing runtimes.
 *
 * @module
 */
import { runSeed } from "../simulation/run_seed.ts";

// Bun's `Promise.prototype.finally` takes fewer microtasks than the specification prescribes. That reorders concurrent
// tasks, so a seed would produce a different trace of events than on other runtimes. This replacement takes the
// prescribed number of microtasks.
if ("Bun" in globalThis) {
  Promise.prototype.finally = function (onFinally?: (() => void) | null): Promise<unknown> {
    return this.then(
      (value) => Promise.resolve(onFinally?.()).then(() => value),
      (reason) =>
        Promise.resolve(onFinally?.()).then(() => {
          throw reason;
        }),
    );
  };
}

/** The scenarios of a seed take about twenty times as long as its run under faults, so only some seeds have them. */
const seedsPerScenarios = 25;

/** Runs the seeds from 1 to `count`, and returns the trace hash of each. */
export async function traceHashes(count: number, allowsScenarios: boolean): Promise<string[]> {
  const hashes: string[] = [];
  for (let seed = 1; seed <= count; seed++) {
    const skipScenarios = !allowsScenarios || seed % seedsPerScenarios !== 1;
    hashes.push((await runSeed(seed, { chaosMs: 2_000, skipScenarios })).traceHash);
  }
  return hashes;
}
