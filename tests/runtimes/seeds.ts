/**
 * Short runs of the simulation (`tests/simulation/`), for comparing runtimes.
 *
 * @module
 */
import { runSeed } from "../simulation/run_seed.ts";

/** Runs the seeds from 1 to `count`, and returns the trace hash of each. */
export async function traceHashes(count: number): Promise<string[]> {
  const hashes: string[] = [];
  for (let seed = 1; seed <= count; seed++) hashes.push((await runSeed(seed, { chaosMs: 2_000 })).traceHash);
  return hashes;
}
