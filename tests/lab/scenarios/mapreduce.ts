/**
 * The MapReduce suite of MIT 6.5840 ("the course"), reimplemented from its description: 8 input files ("books"), 10
 * reduce tasks, and worker processes that are replaced when they die. Each scenario runs a whole job on real processes.
 *
 * @module
 */
import { assert, assertEquals, assertGreaterOrEqual } from "@std/assert";
import { jobFromModule } from "../../../mapreduce/job.ts";
import * as invertedIndex from "../../../mapreduce/samples/inverted_index.ts";
import * as wordCount from "../../../mapreduce/samples/word_count.ts";
import { fileURLToPath } from "node:url";
import { LocalJob, type LocalJobOptions } from "../../../shell/mapreduce/local_job.ts";
import { JobDirectory, moduleOf, runJob, sequentialLines } from "../../mapreduce/job_runs.ts";

/** One scenario. */
export interface MapReduceCase {
  /** The scenario's official name in the course's shell script, followed by its name in the 2026 edition. */
  readonly name: string;
  /** The time limit in milliseconds. */
  readonly limitMs: number;
  /** Runs the scenario once, and throws if a check fails. Resolves to the number of task attempts. */
  readonly run: () => Promise<{ readonly operations: number }>;
}

const bookCount = 8;
const samples = "../../mapreduce/samples";
const jobs = "../lab/jobs";

/** Runs `work` in a temporary job directory with 8 books. */
async function withBooks<Result>(
  work: (directory: JobDirectory, books: readonly string[]) => Promise<Result>,
): Promise<Result> {
  await using directory = await JobDirectory.create();
  return await work(directory, await directory.writeBooks(bookCount, 20_000));
}

function scratch(directory: JobDirectory): Pick<LocalJobOptions, "parameters"> {
  return { parameters: [["scratch", `${directory.output}.working/scratch`]] };
}

const wc: MapReduceCase = {
  name: "wc (TestWc)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory, books) => {
      const status = await runJob(directory.options(moduleOf(`${samples}/word_count.ts`), { workers: 3 }));
      assertEquals(await directory.outputLines(), await sequentialLines(jobFromModule(wordCount, "wc"), books));
      return { operations: status.attempts };
    }),
};

const indexer: MapReduceCase = {
  name: "indexer (TestIndexer)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory, books) => {
      const status = await runJob(directory.options(moduleOf(`${samples}/inverted_index.ts`)));
      assertEquals(
        await directory.outputLines(),
        await sequentialLines(jobFromModule(invertedIndex, "indexer"), books),
      );
      return { operations: status.attempts };
    }),
};

const mapParallelism: MapReduceCase = {
  name: "map parallelism (TestMapParallel)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory) => {
      const status = await runJob(directory.options(moduleOf(`${jobs}/map_parallel.ts`), scratch(directory)));
      const lines = await directory.outputLines();
      assertEquals(lines.filter((line) => line.startsWith("times-")).length, 2, "number of workers that took part");
      assert(
        lines.some((line) => /^parallel-.*\b2\b/.test(line.replace("\t", " "))),
        "no two map tasks ran concurrently",
      );
      return { operations: status.attempts };
    }),
};

const reduceParallelism: MapReduceCase = {
  name: "reduce parallelism (TestReduceParallel)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory) => {
      const status = await runJob(directory.options(moduleOf(`${jobs}/reduce_parallel.ts`), scratch(directory)));
      const lines = await directory.outputLines();
      assertEquals(lines.length, 10);
      assertGreaterOrEqual(
        lines.filter((line) => line.endsWith("\t2")).length,
        2,
        "number of reduce tasks that ran concurrently",
      );
      return { operations: status.attempts };
    }),
};

const jobCount: MapReduceCase = {
  name: "job count (TestJobCount)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory) => {
      const options = directory.options(moduleOf(`${jobs}/job_count.ts`), { workers: 4, ...scratch(directory) });
      const status = await runJob(options);
      assertEquals(await directory.outputLines(), [`a\t${bookCount}`]);
      return { operations: status.attempts };
    }),
};

const earlyExit: MapReduceCase = {
  name: "early exit (TestEarlyExit)",
  limitMs: 45_000,
  run: () =>
    withBooks(async (directory) => {
      const read = [fileURLToPath(moduleOf("../../mapreduce/"))];
      await using job = await LocalJob.start(
        directory.options(moduleOf(`${jobs}/early_exit.ts`), { workers: 3, read }),
      );
      await job.firstWorkerDone;
      const atFirstExit = await directory.outputLines();
      const status = await job.finished();
      await job[Symbol.asyncDispose]();
      assertEquals(await directory.outputLines(), atFirstExit);
      return { operations: status.attempts };
    }),
};

const crash: MapReduceCase = {
  name: "crash (TestCrashWorker)",
  limitMs: 120_000,
  run: () =>
    withBooks(async (directory) => {
      const module = moduleOf(`${jobs}/crash.ts`);
      await runJob(directory.options(module, { parameters: [["calm", "yes"]] }));
      const expected = await directory.outputLines();
      await Deno.remove(directory.output, { recursive: true });
      // The job stalls for up to 10 s, but a task's lease lasts only 3 s. So some tasks are reassigned while they still
      // run, and then run on two workers concurrently.
      const status = await runJob(directory.options(module, { workers: 3, leaseMs: 3000 }));
      assertEquals(await directory.outputLines(), expected);
      return { operations: status.attempts };
    }),
};

/** The scenarios of the suite, in the course's order. */
export const mapReduceCases: readonly MapReduceCase[] = [
  wc,
  indexer,
  mapParallelism,
  reduceParallelism,
  jobCount,
  earlyExit,
  crash,
];
