/**
 * A *trial* applies a mutant to a copy of the sources, and simulates seeds there until a check fails or the budget is
 * exhausted. The seeds run in batches. Each batch is a *swarm*, and has its own child process. A *focus* restricts runs
 * to one family of faults or to one scenario.
 *
 * @module
 */
import type { FocusName } from "../plans/focused_plans.ts";
import type { Catch } from "./last_catches.ts";
import { editsOf, type Mutant } from "./mutant.ts";
import type { ScratchCopy } from "./scratch_copy.ts";
import { workerFlags } from "../swarm.ts";
import type { SwarmSettings } from "../swarm_runner.ts";

/** Number of seeds in a mutant's first swarm, and the maximum number of seeds in each of its later swarms. */
const firstSwarmSeeds = 10;
const maxSwarmSeeds = 40;

/** Returns the number of focused seeds to run before the unfocused ones. */
export function focusSeedsOf(focus: FocusName): number {
  // The steady scenario has many cases, and each seed runs only one of them.
  return focus === "steady" ? 150 : 30;
}

/** Swarm options other than the budget. */
interface SwarmOptions {
  /** The only check to enable; null for all checks. */
  readonly only: string | null;
  /** Whether to run the swarm of the sharded store. */
  readonly shards: boolean;
  /**
   * Whether to skip the scenarios, the separate simulations that follow a seed's main run and double its cost. If only
   * a scenario can catch a mutant, the mutant names that scenario as its focus.
   */
  readonly skipScenarios: boolean;
}

/** The seeds and the time that may be spent on one mutant. */
export interface Budget {
  /** The first seed. */
  readonly firstSeed: number;
  /** Number of seeds. Must be positive. */
  readonly seeds: number;
  /** Wall-clock time limit, in milliseconds. */
  readonly timeMs: number;
  /** The focus of all runs. */
  readonly focus?: FocusName;
  /** Aborting has the same effect as reaching the time limit. */
  readonly signal?: AbortSignal;
}

/** The outcome of a trial. */
export type Verdict =
  /** A check failed. `seeds` seeds were run, and the last of them failed. `focus` is the focus of those runs. */
  | {
    readonly kind: "caught";
    readonly check: string;
    readonly message: string;
    readonly seed: number;
    readonly seeds: number;
    readonly focus?: FocusName;
    /** Whether this was the recorded run that caught the mutant last time. */
    readonly isAgain: boolean;
  }
  /** The explorer found a trace of `steps` steps that breaks one of its invariants, so no seed was run. */
  | { readonly kind: "explored"; readonly invariant: string; readonly steps: number }
  /** All seeds passed. */
  | { readonly kind: "passed" }
  /** The time limit was reached after `seeds` seeds had passed. */
  | { readonly kind: "outOfTime"; readonly seeds: number }
  /** The swarm itself failed to run. `message` is its output. */
  | { readonly kind: "broken"; readonly message: string };

/** One trial. */
export interface Trial {
  readonly verdict: Verdict;
  /** Wall-clock duration, in milliseconds. */
  readonly tookMs: number;
}

/** Options of {@link tryMutant}. */
export interface TrialOptions {
  /** The only check to enable. Defaults to null, which enables all checks. */
  readonly only?: string | null;
  /** The run to try first. */
  readonly lastCatch?: Catch | undefined;
  /** The swarm to run. Defaults to the swarm that the mutant names. */
  readonly swarm?: Mutant["swarm"];
}

/** Runs the swarm on a mutant, or on the unmodified sources if `mutant` is null. */
export async function tryMutant(
  copy: ScratchCopy,
  mutant: Mutant | null,
  budget: Budget,
  { only = null, lastCatch, swarm = mutant?.swarm }: TrialOptions = {},
): Promise<Trial> {
  const edits = mutant === null ? [] : editsOf(mutant);
  const startedMs = performance.now();
  await copy.apply(edits);
  try {
    const options = { only, shards: swarm === "shards", skipScenarios: mutant !== null };
    const again = lastCatch === undefined ? null : await runAgain(copy, lastCatch, budget, options);
    const left = { ...budget, timeMs: budget.timeMs - (performance.now() - startedMs) };
    const verdict = again ?? await runAll(copy, mutant?.focus ?? null, left, options);
    return { verdict, tookMs: performance.now() - startedMs };
  } finally {
    await copy.restore(edits);
  }
}

/** Repeats the run that last caught the mutant. Returns null if that run no longer catches it. */
async function runAgain(
  copy: ScratchCopy,
  { seed, focus }: Catch,
  budget: Budget,
  options: SwarmOptions,
): Promise<Verdict | null> {
  const focused = focus === undefined ? {} : { focus };
  // The seed may now produce a very long run, so reserve most of the time for the other seeds.
  const timeMs = budget.timeMs / 4;
  const verdict = await runSwarm(copy, { ...budget, timeMs, firstSeed: seed, seeds: 1, ...focused }, options);
  return verdict.kind === "caught" ? { ...verdict, ...focused, isAgain: true } : null;
}

/** Runs focused seeds if there is a focus, then unfocused ones. */
async function runAll(
  copy: ScratchCopy,
  focus: FocusName | null,
  budget: Budget,
  options: SwarmOptions,
): Promise<Verdict> {
  const deadlineMs = performance.now() + budget.timeMs;
  if (focus !== null) {
    const seeds = Math.min(focusSeedsOf(focus), budget.seeds);
    const verdict = await runSwarms(copy, { ...budget, seeds, focus }, options, deadlineMs);
    if (verdict.kind === "caught") return { ...verdict, focus };
    if (verdict.kind !== "passed") return verdict;
  }
  return await runSwarms(copy, budget, options, deadlineMs);
}

/**
 * Runs swarms of increasing size in sequence, so that the number of passed seeds is known when the time limit is
 * reached. A swarm that is killed reports nothing.
 */
async function runSwarms(
  copy: ScratchCopy,
  budget: Budget,
  options: SwarmOptions,
  deadlineMs: number,
): Promise<Verdict> {
  let seeds = 0;
  for (let size = firstSwarmSeeds; seeds < budget.seeds; size = Math.min(2 * size, maxSwarmSeeds)) {
    const timeMs = budget.signal?.aborted === true ? 0 : deadlineMs - performance.now();
    const part = {
      ...budget,
      firstSeed: budget.firstSeed + seeds,
      seeds: Math.min(size, budget.seeds - seeds),
      timeMs,
    };
    const verdict = timeMs > 0 ? await runSwarm(copy, part, options) : { kind: "outOfTime", seeds: 0 } as const;
    if (verdict.kind === "caught" || verdict.kind === "outOfTime") return { ...verdict, seeds: seeds + verdict.seeds };
    if (verdict.kind === "broken") return verdict;
    seeds += part.seeds;
  }
  return { kind: "passed" };
}

async function runSwarm(
  copy: ScratchCopy,
  budget: Budget,
  { only, shards, skipScenarios }: SwarmOptions,
): Promise<Verdict> {
  const settings: SwarmSettings = {
    seed: budget.firstSeed,
    seeds: budget.seeds,
    workers: 0,
    json: true,
    stopOnFirst: true,
    only: only?.split(",") ?? null,
    chaosMs: null,
    focus: budget.focus ?? null,
    shards,
    skipScenarios,
  };
  const runner = "tests/simulation/swarm_runner.ts";
  const child = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-config", "--no-lock", "--quiet", workerFlags, runner, JSON.stringify(settings)],
    cwd: copy.directory,
    // Keep Deno's cache inside the scratch copy, so that both are removed together.
    env: { DENO_DIR: `${copy.directory}/.deno` },
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  let isOver = false;
  const giveUp = (): void => {
    isOver = true;
    child.kill("SIGKILL");
  };
  const timer = setTimeout(giveUp, budget.timeMs);
  budget.signal?.addEventListener("abort", giveUp);
  try {
    const { code, stdout, stderr } = await child.output();
    if (isOver) return { kind: "outOfTime", seeds: 0 };
    const decoder = new TextDecoder();
    return verdictOf(code, decoder.decode(stdout), decoder.decode(stderr), budget);
  } finally {
    clearTimeout(timer);
    budget.signal?.removeEventListener("abort", giveUp);
  }
}

/** Derives the verdict from a swarm's exit code and output. */
export function verdictOf(code: number, stdout: string, stderr: string, budget: Pick<Budget, "firstSeed">): Verdict {
  const broken = (): Verdict => ({ kind: "broken", message: (stderr || stdout || `exit code ${code}`).trim() });
  const line = stdout.split("\n").find((text) => text.startsWith("{"));
  if (line === undefined) return code === 0 ? { kind: "passed" } : broken();
  const failure: { seed: number; check: string; message: string } = JSON.parse(line);
  if (code !== 1 || !Number.isInteger(failure.seed)) return broken();
  const { seed, check, message } = failure;
  return { kind: "caught", check, message, seed, seeds: seed - budget.firstSeed + 1, isAgain: false };
}
