/**
 * `deno task sim:mutants`: applies one mutant at a time to a copy of the sources, and runs the swarm there until a
 * check catches the mutant. A mutant that names a scenario of the explorer is tried there first. Exits with code 1 if a
 * mutant survives or if the unmodified sources fail.
 *
 * @module
 */
import { loadCore } from "../../explorer/core_copy.ts";
import { explore } from "../../explorer/explore.ts";
import { describeResult } from "../../explorer/report.ts";
import { scenarioOf } from "../../explorer/scenarios.ts";
import { type MutantsArguments, parseArguments, usage } from "./arguments.ts";
import { catalogue } from "./catalogue.ts";
import { exploreMutant } from "./exploration.ts";
import { type Catches, readCatches, writeCatches } from "./last_catches.ts";
import { type Mutant, trialName } from "./mutant.ts";
import { catchesOf, idleChecks, lineOf, matrix, survivors, type Tried } from "./report.ts";
import { tryMutant } from "./trial.ts";
import { ScratchCopy } from "./scratch_copy.ts";
import { runProgram } from "../../support/command_line.ts";
import { itemsOf, seedsOf } from "../../support/test_shard.ts";

/** Number of seeds that the unmodified sources must pass before any mutant is tried. */
const controlSeeds = 25;

/** Time limit for those seeds, in milliseconds. They take a quarter of it on a slow core. */
const controlMs = 3_600_000;

/** A mutant to try. `only` is the single check to enable, or null for all checks. */
interface Task {
  readonly mutant: Mutant;
  readonly only: string | null;
}

function tasksOf({ filter, shards, checks }: MutantsArguments): Task[] {
  const chosen = catalogue.filter(({ name, swarm }) =>
    (filter.length === 0 || filter.some((part) => name.includes(part))) && (!shards || swarm === "shards")
  );
  return [
    ...chosen.map((mutant) => ({ mutant, only: null })),
    ...(checks ? chosen.flatMap((mutant) => (mutant.provokes ?? []).map((only) => ({ mutant, only }))) : []),
  ];
}

/** Explores the scenarios that the tasks need with the unmodified core. Returns an error message if one fails. */
async function controlExplorer(tasks: readonly Task[]): Promise<string | null> {
  const core = await loadCore();
  for (const name of new Set(tasks.flatMap(({ mutant, only }) => only === null ? mutant.exploredIn ?? [] : []))) {
    const result = explore(core, scenarioOf(name));
    const report = describeResult(result);
    if (result.kind !== "safe") return `Cannot test mutants: the unmodified core fails in ${name}. ${report}`;
    console.log(`Without a mutant, in ${name}: ${report}`);
  }
  return null;
}

/**
 * Runs the swarms that the tasks need (single cluster, sharded store or both) on the unmodified sources. Returns an
 * error message if a swarm fails.
 */
async function controlSwarms(
  tasks: readonly Task[],
  given: MutantsArguments,
  signal: AbortSignal,
): Promise<string | null> {
  await using copy = await ScratchCopy.open();
  const { firstSeed, seeds } = seedsOf(given.part, given.seed, Math.min(given.seeds, controlSeeds));
  const budget = { firstSeed, seeds, timeMs: controlMs, signal };
  for (const swarm of new Set(tasks.map(({ mutant }) => mutant.swarm))) {
    const { verdict, tookMs } = await tryMutant(copy, null, budget, { swarm });
    const which = swarm === undefined ? "swarm" : `swarm of ${swarm}`;
    if (verdict.kind !== "passed") {
      return `Cannot test mutants: the ${which} fails on the unmodified sources: ${JSON.stringify(verdict)}`;
    }
    console.log(`Without a mutant: ${seeds} seeds of the ${which} pass (${(tookMs / 1000).toFixed(1)} s)`);
  }
  return null;
}

async function tryAll(
  tasks: readonly Task[],
  given: MutantsArguments,
  lastCatches: Catches,
  signal: AbortSignal,
): Promise<Tried[]> {
  const tried: Tried[] = [];
  const budget = { firstSeed: given.seed, seeds: given.seeds, timeMs: given.seconds * 1000, signal };
  let next = 0;
  const work = async (): Promise<void> => {
    await using copy = await ScratchCopy.open();
    for (let task = tasks[next++]; task !== undefined; task = tasks[next++]) {
      const { mutant, only } = task;
      const lastCatch = lastCatches.get(trialName(mutant, only));
      // A trial of one check is about that check of the simulation, so the explorer cannot stand in for it.
      const explored = only === null ? await exploreMutant(mutant) : null;
      const done = { ...task, trial: explored ?? await tryMutant(copy, mutant, budget, { only, lastCatch }) };
      if (signal.aborted) return;
      tried.push(done);
      console.log(lineOf(done));
    }
  };
  await Promise.all(Array.from({ length: Math.min(given.workers, tasks.length) }, work));
  return tried;
}

async function main(): Promise<number> {
  const given = parseArguments(Deno.args);
  const tasks = tasksOf(given);
  const ownTasks = itemsOf(given.part, tasks);
  if (given.list) {
    for (const { mutant: { name, origin, whyItMatters } } of ownTasks.filter(({ only }) => only === null)) {
      console.log(`${name}\n  ${origin}\n  ${whyItMatters}`);
    }
    return 0;
  }
  if (tasks.length === 0) {
    console.error(`Cannot select mutants: no mutant's name contains ${given.filter.join(" or ")}; see --list`);
    return 2;
  }
  // Handle signals so that the scratch copies are removed after an interrupt.
  const interrupted = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) Deno.addSignalListener(name, () => interrupted.abort());
  const problem = await controlExplorer(ownTasks) ?? await controlSwarms(tasks, given, interrupted.signal);
  if (problem !== null) {
    console.error(problem);
    return 1;
  }
  const lastCatches = await readCatches();
  const tried = await tryAll(ownTasks, given, given.afresh ? new Map() : lastCatches, interrupted.signal);
  console.log(matrix(tried));
  if (given.remember) await writeCatches(new Map([...lastCatches, ...catchesOf(tried)]));
  // A partial run answers only for the checks that it has tried alone.
  const isWhole = given.filter.length === 0 && !given.shards && given.part.count === 1;
  const idle = idleChecks(tried).filter((check) => isWhole || tried.some(({ only }) => only === check));
  if (idle.length > 0) console.log(`Checks that caught no mutant: ${idle.join(", ")}`);
  const left = survivors(tried);
  if (left.length > 0) console.log(`NOT CAUGHT: ${left.join(", ")}`);
  return left.length > 0 || idle.length > 0 || interrupted.signal.aborted ? 1 : 0;
}

if (import.meta.main) await runProgram(usage, main);
