/**
 * Measures elections in virtual time. `deno task sim:elections [COUNT [SEED]]` prints a table for several distances.
 *
 * @module
 */
import { Simulation } from "../../../raft/testing/mod.ts";
import { type Election, Voters } from "./voters.ts";

/** The distribution of a series of elections. Times are in milliseconds. */
export interface ElectionTimes {
  /** The fraction of elections that took more than one term, from 0 to 1. */
  readonly repeatedShare: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

/**
 * Runs `count` elections among voters whose one-way delays are all `delayMs` ± 10 %. Before each election, all nodes
 * are running and have equal logs. Then the leader loses power.
 */
export async function repeatFailovers(
  simulation: Simulation,
  voters: Voters,
  delayMs: number,
  count: number,
): Promise<Election[]> {
  for (const [index, one] of voters.names.entries()) {
    for (const other of voters.names.slice(index + 1)) voters.setDelay(one, other, delayMs, 0.1);
  }
  const random = simulation.random.stream("failovers");
  const elections: Election[] = [];
  while (elections.length < count) {
    await voters.startAll();
    // Sleep for a random time, so that the leader fails at a varying point between two heartbeats.
    await simulation.sleep(random.between(400, 500));
    elections.push(await voters.failOver());
  }
  return elections;
}

/** Runs {@link repeatFailovers} in a new simulation. */
export async function measureElections(
  seed: number,
  voterCount: number,
  delayMs: number,
  count: number,
): Promise<ElectionTimes> {
  using simulation = new Simulation({ seed });
  const voters = new Voters(simulation, voterCount);
  const elections = await simulation.run(() => repeatFailovers(simulation, voters, delayMs, count));
  const times = elections.map(({ tookMs }) => Math.round(tookMs)).sort((one, other) => one - other);
  const quantile = (share: number): number => times[Math.ceil(share * count) - 1] ?? NaN;
  return {
    repeatedShare: elections.filter(({ terms }) => terms > 1).length / count,
    medianMs: quantile(0.5),
    p99Ms: quantile(0.99),
    maxMs: quantile(1),
  };
}

if (import.meta.main) {
  const [count = 500, seed = 1, ...rest] = Deno.args.map(Number);
  if (rest.length > 0 || !Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(seed)) {
    console.error("Usage: deno task sim:elections [COUNT [SEED]]");
    Deno.exit(2);
  }
  console.log("| voters | one-way delay | more than one term | median | p99 | maximum |");
  for (const voterCount of [3, 5]) {
    for (const delayMs of [20, 55]) {
      const { repeatedShare, medianMs, p99Ms, maxMs } = await measureElections(seed, voterCount, delayMs, count);
      const share = (100 * repeatedShare).toFixed(1);
      console.log(`| ${voterCount} | ${delayMs} ms | ${share} % | ${medianMs} ms | ${p99Ms} ms | ${maxMs} ms |`);
    }
  }
}
