/**
 * Runs a reduce task whose input is several times larger than a worker's memory limit.
 *
 * @module
 */
import { LocalJob } from "../../shell/mapreduce/local_job.ts";
import { JobDirectory, moduleOf } from "./job_runs.ts";
import { mebibytesPerMap } from "./large_values_job.ts";
import { PeakMemory } from "./worker_memory.ts";

/** The outcome of a run. */
export interface ReduceMemoryRun {
  /** Bytes of values that the reduce task has read. */
  readonly reduceBytes: number;
  /** The largest resident memory of a worker, in bytes. */
  readonly workerBytes: number;
  /** Duration in seconds. */
  readonly seconds: number;
}

/** Runs a job with two workers and a single reduce task, which reads `mebibytes` MiB. */
export async function runLargeReduce(mebibytes: number): Promise<ReduceMemoryRun> {
  await using directory = await JobDirectory.create();
  await directory.writeBooks(Math.ceil(mebibytes / mebibytesPerMap), 1);
  const memory = new PeakMemory();
  const startedAtMs = performance.now();
  {
    await using job = await LocalJob.start(directory.options(moduleOf("large_values_job.ts"), {
      reduces: 1,
      onStatus: () => memory.sample(job.workerPids),
    }));
    await job.finished();
  }
  const seconds = (performance.now() - startedAtMs) / 1000;
  let reduceBytes = 0;
  for (const line of await directory.outputLines()) reduceBytes += Number(line.split("\t")[1]);
  return { reduceBytes, workerBytes: memory.bytes, seconds };
}
