/**
 * Measures MapReduce. It compares the speed of the sample word count with that of a plain script that uses the same
 * number of threads. It also measures a worker's peak memory, including during a reduce task whose input is several
 * times larger than that memory.
 *
 * @module
 */
import { LocalJob } from "../../../shell/mapreduce/local_job.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import type { Sizes } from "../sizes.ts";
import { JobDirectory, moduleOf } from "../../mapreduce/job_runs.ts";
import { runLargeReduce } from "../../mapreduce/reduce_memory.ts";
import { PeakMemory, workerMemoryLimitBytes } from "../../mapreduce/worker_memory.ts";

const mebibyte = 1024 * 1024;
/** The number of workers. The README's benchmarks were measured on a machine with this many cores. */
const workers = 2;
/**
 * The number of trials. The plain and distributed word counts alternate, and the medians are reported, because the
 * machine may be busy for a while.
 */
const trials = 3;
/** The maximum size of an input file. Files are smaller if there would otherwise be fewer than four per worker. */
const maxFileBytes = 8 * mebibyte;

/** Generates lines of twelve words from a vocabulary of 200,000. Some words are much more frequent than others. */
function textOf(seed: number, bytes: number): string {
  let state = seed + 1;
  const parts: string[] = [];
  for (let length = 0; length < bytes;) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) & 0x7fffffff;
    const rank = Math.floor(200_000 * (state / 0x7fffffff) ** 4);
    const word = (rank + 26).toString(26).replace(/\d/g, (digit) => "qrstuvwxyz"[Number(digit)] ?? "");
    parts.push(word, parts.length % 24 === 22 ? "\n" : " ");
    length += word.length + 1;
  }
  return parts.join("");
}

async function writeTexts(directory: JobDirectory, mebibytes: number): Promise<string[]> {
  await Deno.mkdir(`${directory.path}/books`);
  const bytes = mebibytes * mebibyte;
  const fileBytes = Math.min(maxFileBytes, bytes / (4 * workers));
  const paths: string[] = [];
  for (let length = 0; length < bytes; length += fileBytes) {
    const path = `${directory.path}/books/${String(paths.length).padStart(4, "0")}.txt`;
    await Deno.writeTextFile(path, textOf(paths.length, fileBytes));
    paths.push(path);
  }
  return paths;
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const startedAtMs = performance.now();
  await work();
  return (performance.now() - startedAtMs) / 1000;
}

async function countWithScript(directory: JobDirectory, paths: readonly string[]): Promise<void> {
  const script = new URL("../plain_word_count.ts", import.meta.url).href;
  const words = [`${workers}`, `${directory.path}/plain`, ...paths];
  const args = ["run", "--quiet", "--no-config", "--no-lock", "-A", script, ...words];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  if (!success) throw new Error(`Cannot run the plain word count: ${new TextDecoder().decode(stderr)}`);
}

async function countDistributed(directory: JobDirectory, memory: PeakMemory): Promise<void> {
  await using job = await LocalJob.start(directory.options(moduleOf("../../mapreduce/samples/word_count.ts"), {
    workers,
    coordinators: 3,
    onStatus: () => memory.sample(job.workerPids),
  }));
  await job.finished();
}

/** Measures both versions of word count, and a large reduce task. */
export async function mapReduce({ textMebibytes }: Sizes): Promise<Findings> {
  await using directory = await JobDirectory.create();
  const paths = await writeTexts(directory, textMebibytes);
  const memory = new PeakMemory();
  const plainTimes: number[] = [];
  const distributedTimes: number[] = [];
  for (let trial = 0; trial < trials; trial++) {
    plainTimes.push(await secondsOf(() => countWithScript(directory, paths)));
    distributedTimes.push(await secondsOf(() => countDistributed(directory, memory)));
    await Deno.remove(directory.output, { recursive: true });
  }
  const [plain, distributed] = [median(plainTimes), median(distributedTimes)];
  const largeReduce = await runLargeReduce(textMebibytes);
  const limit = `at most ${workerMemoryLimitBytes / mebibyte}`;
  return {
    tables: [{
      title: `MapReduce, ${workers} workers: word count and a large reduce task`,
      note:
        "plain: a script with one thread per worker and one Map per thread; the large reduce task reads values of 1 KiB",
      columns: ["metric", "value", "bound"],
      rows: [
        ["text, MiB", textMebibytes, ""],
        ["word count plain, s", plain, ""],
        ["word count distributed, s", distributed, ""],
        ["speed relative to plain", plain / distributed, "at least 0.8"],
        ["a worker's memory in word count, MiB", memory.bytes / mebibyte, limit],
        ["a worker's memory in the large reduce, MiB", largeReduce.workerBytes / mebibyte, limit],
        ["the large reduce task's input, MiB", largeReduce.reduceBytes / mebibyte, ""],
      ],
    }],
    charts: [],
  };
}
