/**
 * Runs a swarm (a batch of simulation runs, one per seed) and reports its result.
 *
 * This module is also a program: `swarm_runner.ts SETTINGS_AS_JSON [worker]`. Worker processes run it, and so do the
 * mutation tests, in scratch copies of the repository. Both run it without a Deno configuration file, so this module
 * must not import a package.
 *
 * @module
 */
import type { FocusName } from "./plans/focused_plans.ts";
import { runSeed } from "./run_seed.ts";
import type { RunOptions } from "./reports/seed_report.ts";
import { runShardSeed } from "./shards/run_shard_seed.ts";
import { shardCounted } from "./shards/shard_nemesis.ts";
import { type FailedSeed, SwarmSummary } from "./reports/summary.ts";
import { linesOf, runSwarm, type SeedAnswer, type SeedTask, timedOut } from "./swarm.ts";

/** Settings of a swarm. */
export interface SwarmSettings {
  /** The first seed. */
  readonly seed: number;
  /** Number of seeds. */
  readonly seeds: number;
  /** Number of worker processes; 0 runs everything in this process. */
  readonly workers: number;
  /** Whether to print nothing but one JSON line per failing seed on standard output. */
  readonly json: boolean;
  /** Whether the first failing seed stops the swarm. */
  readonly stopOnFirst: boolean;
  /** The checks whose violations count; null for all. */
  readonly only: readonly string[] | null;
  /** Mean duration of the fault phase, in virtual milliseconds; null for the default. */
  readonly chaosMs: number | null;
  /** The family of faults, or the scenario, that all runs are restricted to; null lets each seed decide. */
  readonly focus: FocusName | null;
  /** Whether a seed without a focus runs only its main fault-injection run and skips the scenarios. */
  readonly skipScenarios?: boolean;
  /** See `RunOptions.hasNonVoters`. */
  readonly hasNonVoters?: boolean;
  /** Whether to simulate the sharded store. */
  readonly shards: boolean;
}

/** One in this many seeds is run twice, to check determinism. */
const twiceEvery = 100;

/**
 * The position, within each block of `twiceEvery` seeds, of the seed that runs twice. The position is early, so that
 * even a small swarm includes such a seed.
 */
const twiceAt = 5;

/** Pause between two lines of progress, in milliseconds. */
const progressMs = 10_000;

/** Returns the options for each seed of a swarm. */
export function runOptions(settings: SwarmSettings): RunOptions {
  const { only, chaosMs, focus, skipScenarios = false, hasNonVoters = false } = settings;
  return {
    record: false,
    skipScenarios,
    hasNonVoters,
    ...(only === null ? {} : { only: new Set(only) }),
    ...(chaosMs === null ? {} : { chaosMs }),
    ...(focus === null ? {} : { focus }),
  };
}

type Run = typeof runSeed;

/** Returns the function that runs one seed of a swarm. */
export function runOf({ shards }: SwarmSettings): Run {
  return shards ? runShardSeed : runSeed;
}

async function answer(task: SeedTask, options: RunOptions, run: Run): Promise<SeedAnswer> {
  const { trace: _trace, ...report } = await run(task.seed, options);
  const second = task.twice ? await run(task.seed, options) : null;
  return { ...report, secondHash: second?.traceHash ?? null };
}

/**
 * The worker process: reads one task per line from standard input, and writes one answer per line to standard output.
 */
async function work(options: RunOptions, run: Run): Promise<void> {
  for await (const line of linesOf(Deno.stdin.readable)) {
    const task: SeedTask = JSON.parse(line);
    console.log(JSON.stringify(await answer(task, options, run)));
  }
}

/** Runs a swarm and returns the exit code. */
export async function swarm(given: SwarmSettings): Promise<number> {
  const startedMs = performance.now();
  const summary = given.shards ? new SwarmSummary(shardCounted) : new SwarmSummary();
  const tasks = Array.from({ length: given.seeds }, (_, position): SeedTask => {
    const seed = given.seed + position;
    return { seed, twice: seed % twiceEvery === twiceAt };
  });
  let lastProgressMs = startedMs;
  const onAnswer = (seedAnswer: SeedAnswer): boolean => {
    const failure = summary.add(seedAnswer);
    if (failure !== null) printFailure(failure, seedAnswer.traceHash, given);
    if (!given.json && performance.now() - lastProgressMs > progressMs) {
      lastProgressMs = performance.now();
      console.log(summary.progress(tasks.length));
    }
    return failure === null || !given.stopOnFirst;
  };
  if (given.workers === 0) {
    for (const task of tasks) if (!onAnswer(await answer(task, runOptions(given), runOf(given)))) break;
  } else {
    const workerArguments = [import.meta.url, JSON.stringify(given), "worker"];
    await runSwarm({ tasks, workers: Math.min(given.workers, tasks.length), workerArguments, onAnswer });
  }
  if (given.json) return summary.failed.length > 0 ? 1 : 0;
  console.log(summary.report(performance.now() - startedMs));
  return verdict(summary, given);
}

function printFailure(failure: FailedSeed, traceHash: string, given: SwarmSettings): void {
  if (given.json) return console.log(JSON.stringify(failure));
  const chaos = given.chaosMs === null ? "" : ` --chaos ${given.chaosMs}`;
  const focus = given.focus === null ? "" : ` --focus ${given.focus}`;
  const nonVoters = given.hasNonVoters ? " --non-voters" : "";
  const what = failure.check === timedOut ? "TIMEOUT" : `VIOLATION of ${failure.check}`;
  console.log(`seed ${failure.seed}: ${what}: ${failure.message}`);
  console.log(`  trace hash ${traceHash}`);
  const shards = given.shards ? " --shards" : "";
  console.log(`  replay: deno task sim --seed ${failure.seed} --trace${chaos}${focus}${nonVoters}${shards}`);
  if (!given.shards) {
    console.log(`  film: deno task sim --seed ${failure.seed} --film ${failure.seed}.html${chaos}${focus}${nonVoters}`);
  }
}

function verdict(summary: SwarmSummary, given: SwarmSettings): number {
  if (summary.failed.length > 0) {
    console.log(`${summary.failed.length} of ${summary.seeds} seeds have failed`);
    return 1;
  }
  // Require every fault and rare event to occur only in a large, unrestricted swarm. A few seeds cannot cover them all,
  // and neither can a swarm that is restricted by one of these options.
  const isWhole = given.only === null && given.focus === null && !given.shards && !given.hasNonVoters;
  const tooRare = given.seeds >= 100 && isWhole ? summary.tooRare() : [];
  if (tooRare.length > 0) {
    console.log(`No violation, but these events happened too rarely to prove anything: ${tooRare.join(", ")}`);
    return 1;
  }
  console.log("No violation");
  return 0;
}

if (import.meta.main) {
  const settings: SwarmSettings = JSON.parse(Deno.args[0] ?? "");
  if (Deno.args[1] === "worker") await work(runOptions(settings), runOf(settings));
  else Deno.exitCode = await swarm(settings);
  Deno.exit();
}
