/**
 * `deno task test:lab` runs the test suites of MIT 6.5840 ("the course") under their official names, either in virtual
 * time with many seeds or in real time.
 *
 * @module
 */
import type { LabCase } from "./harness/lab_test_case.ts";
import { runMemoryCases } from "./memory/run_memory.ts";
import { type LabRun, runReal, runVirtual } from "./run_case.ts";
import { runMapReduceCases } from "./run_mapreduce.ts";
import { shardsVariable } from "./scenarios/shard_checks.ts";
import { select, suiteList } from "./selection.ts";
import { caseName } from "./suites.ts";
import { heading, line } from "./table.ts";
import type { WorkerResult, WorkerTask } from "./worker.ts";
import { CommandLine, runProgram, UsageError } from "../support/command_line.ts";

const usage = `Usage: deno task test:lab [--filter TEXT] [--seeds N] [--jobs N] [--shards N] [--real | --processes]
       deno task test:lab --filter SUITE/NAME --seed S [--trace FILE]

  --filter TEXT  run only one lab (lab1 to lab5), or the tests whose SUITE/NAME
                 contains TEXT, such as 3A. If TEXT has a slash, SUITE/NAME must
                 start with TEXT. May be repeated.
  --seeds N      run each test N times, with the seeds 1 to N (default: 100 runs
                 in virtual time)
  --jobs N       number of threads (default: one per core)
  --seed S       run each test once, with seed S
  --trace FILE   write the trace of the --seed run to FILE
  --real         use TCP, files and the real clock. The tests run sequentially,
                 once each unless --seeds is given.
  --processes    like --real, but each server runs in its own process and is
                 crashed with SIGKILL
  --shards N     number of shards in the tests of the sharded store (default, as
                 in the course: 10 in the 2024 suite, 12 in the 2025 suite)
  --help         print this text

Labs and their suites (see docs/labs.md):
${suiteList()}

The MapReduce suite and the memory tests always run once, as processes and in real time. --seed skips them.`;

/** The parsed command line. */
interface Settings {
  readonly filters: readonly string[];
  readonly seeds: number;
  readonly jobs: number;
  readonly seed: number | null;
  readonly traceFile: string | null;
  readonly isReal: boolean;
  readonly usesProcesses: boolean;
  readonly showsHelp: boolean;
}

function parse(args: readonly string[]): Settings {
  const flags = new CommandLine(args, {
    options: ["filter", "seeds", "jobs", "seed", "trace", "shards"],
    switches: ["real", "processes", "help"],
  });
  const [filters, seeds] = [flags.strings("filter"), flags.integer("seeds", 1)];
  const jobs = flags.integer("jobs", 1) ?? navigator.hardwareConcurrency;
  const [seed, traceFile] = [flags.integer("seed", 1) ?? null, flags.string("trace") ?? null];
  const usesProcesses = flags.has("processes");
  const isReal = usesProcesses || flags.has("real");
  const shards = flags.integer("shards", 1);
  // Worker threads read the shard count from the environment.
  if (shards !== undefined) Deno.env.set(shardsVariable, String(shards));
  if (traceFile !== null && seed === null) throw new UsageError("Cannot write a trace: choose the run with --seed");
  if (traceFile !== null && isReal) throw new UsageError("Cannot write a trace in real time: traces need virtual time");
  const showsHelp = flags.has("help");
  return { filters, seeds: seeds ?? (isReal ? 1 : 100), jobs, seed, traceFile, isReal, usesProcesses, showsHelp };
}

/** Runs all tests on worker threads. Calls `onDone` for each test, in order, once all its runs have completed. */
async function runOnThreads(
  tests: readonly LabCase[],
  { seeds, jobs }: Settings,
  onDone: (test: LabCase, runs: readonly LabRun[]) => void,
): Promise<void> {
  const perTask = 10;
  const tasks: WorkerTask[] = tests.flatMap((test) =>
    Array.from({ length: Math.ceil(seeds / perTask) }, (_, chunk) => {
      const first = chunk * perTask + 1;
      const count = Math.min(perTask, seeds - chunk * perTask);
      return { test: caseName(test), seeds: Array.from({ length: count }, (_, at) => first + at) };
    })
  );
  const results = new Map(tests.map((test) => [caseName(test), { test, runs: [] as LabRun[] }]));
  const unreported = [...tests];
  const onResult = (answer: WorkerResult): void => {
    const result = results.get(answer.test);
    if (result === undefined) return;
    result.runs.push(...answer.runs);
    while (unreported.length > 0) {
      const { test, runs } = results.get(caseName(unreported[0] ?? result.test)) ?? result;
      if (runs.length < seeds) return;
      unreported.shift();
      onDone(test, runs.sort((left, right) => left.seed - right.seed));
    }
  };
  await Promise.all(Array.from({ length: Math.min(jobs, tasks.length) }, () => runThread(tasks, onResult)));
}

/** Starts a worker thread that runs tasks until none are left. */
function runThread(tasks: WorkerTask[], onResult: (answer: WorkerResult) => void): Promise<void> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
    const next = (): void => {
      const task = tasks.shift();
      if (task !== undefined) return worker.postMessage(task);
      worker.terminate();
      resolve();
    };
    worker.onmessage = (event: MessageEvent<WorkerResult>) => {
      onResult(event.data);
      next();
    };
    worker.onerror = (event) => reject(new Error(`A worker thread failed: ${event.message}`));
    next();
  });
}

/** Prints a test's failures and the commands that replay them. */
function reportFailures(test: LabCase, runs: readonly LabRun[], isReal: boolean): void {
  const failures = runs.filter(({ failure }) => failure !== null);
  for (const { seed, failure } of failures.slice(0, 3)) {
    console.log(`  seed ${seed}: ${failure?.split("\n").slice(0, 8).join("\n    ")}`);
    if (isReal) continue;
    const shards = Deno.env.get(shardsVariable);
    const more = shards === undefined ? "" : ` --shards ${shards}`;
    console.log(`  replay: deno task test:lab --filter ${caseName(test)} --seed ${seed} --trace trace.txt${more}`);
  }
  if (failures.length > 3) {
    console.log(`  … also failed with seeds ${failures.slice(3).map(({ seed }) => seed).join(", ")}`);
  }
}

/** Runs a test with one seed, and writes its trace if `traceFile` is set. */
async function runTraced(test: LabCase, seed: number, traceFile: string | null): Promise<LabRun> {
  const onTrace = (lines: readonly string[]): void => {
    if (traceFile !== null) Deno.writeTextFileSync(traceFile, `${lines.join("\n")}\n`);
  };
  const run = await runVirtual(test, seed, traceFile === null ? undefined : onTrace);
  console.log(`trace hash ${run.hash}`);
  return run;
}

/** Runs the selected tests, and returns the exit code. */
async function main(args: readonly string[]): Promise<number> {
  const settings = parse(args);
  if (settings.showsHelp) {
    console.log(usage);
    return 0;
  }
  const { filters, seeds, seed, isReal } = settings;
  const { tests, memory, mapReduce } = select(filters);
  // The MapReduce and memory tests use real processes, so no seed can reproduce them. `--seed` therefore skips them.
  const mapReduceCases = seed === null ? mapReduce : [];
  const memoryCases = seed === null ? memory : [];
  const count = tests.length + memoryCases.length + mapReduceCases.length;
  if (count === 0 && memory.length + mapReduce.length > 0) {
    throw new UsageError(`Cannot run ${filters.join(" or ")} with a seed: these tests use real processes. Omit --seed`);
  }
  if (count === 0) throw new UsageError(`Cannot run: no test's name contains ${filters.join(" or ")}`);
  let failed = 0;
  const report = (test: LabCase, runs: readonly LabRun[]): void => {
    console.log(line(test, runs));
    reportFailures(test, runs, isReal);
    if (runs.some(({ failure }) => failure !== null)) failed++;
  };
  if (tests.length > 0) console.log(heading());
  if (isReal) {
    const wanted = seed === null ? Array.from({ length: seeds }, (_, at) => at + 1) : [seed];
    for (const test of tests) {
      const runs: LabRun[] = [];
      for (const one of wanted) runs.push(await runReal(test, one, settings.usesProcesses));
      report(test, runs);
    }
  } else if (seed !== null) {
    for (const test of tests) report(test, [await runTraced(test, seed, settings.traceFile)]);
  } else {
    await runOnThreads(tests, settings, report);
  }
  failed += await runMemoryCases(memoryCases, isReal);
  failed += await runMapReduceCases(mapReduceCases);
  console.log(`${count - failed} of ${count} tests passed`);
  return failed === 0 ? 0 : 1;
}

await runProgram(usage, () => main(Deno.args));
