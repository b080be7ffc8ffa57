/**
 * The check that the fixed seeds of a scenario's test share.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { type CounterName, Counters } from "./reports/counters.ts";
import type { RunOptions, SeedReport } from "./reports/seed_report.ts";

interface Search {
  readonly focus: string;
  readonly run: (seed: number, options: RunOptions, isSharded: boolean) => Promise<SeedReport>;
  readonly maxSeed: number;
}

/** Runs seeds from 1 on, until all situations have occurred. Fails on a violation, or if `maxSeed` is not enough. */
export async function reachSituations(
  { focus, run, maxSeed }: Search,
  isSharded: boolean,
  situations: readonly CounterName[],
): Promise<void> {
  const counters = new Counters();
  const missing = (): CounterName[] => situations.filter((name) => counters.of(name) === 0);
  for (let seed = 1; seed <= maxSeed && missing().length > 0; seed++) {
    const { violation, counts } = await run(seed, {}, isSharded);
    const replay = `deno task sim --seed ${seed} --trace --focus ${focus}${isSharded ? " --shards" : ""}`;
    assertEquals(violation, null, `replay: ${replay}`);
    counters.addAll(counts);
  }
  assertEquals(missing(), [], "These never happened");
}
