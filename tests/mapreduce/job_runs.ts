/**
 * Helpers for MapReduce tests. They write input files, run a job in separate processes, and compute the expected
 * output.
 *
 * @module
 */
import { type Job, runSequential } from "../../mapreduce/mod.ts";
import { LocalJob, type LocalJobOptions } from "../../shell/mapreduce/local_job.ts";
import { seededRandom } from "../support/seeded_random.ts";

/** Returns the URL of a module, given its path relative to this directory. */
export function moduleOf(path: string): string {
  return new URL(path, import.meta.url).href;
}

/** A directory for one test. */
export class JobDirectory implements AsyncDisposable {
  /** The path of the directory. */
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** Creates an empty directory. */
  static async create(): Promise<JobDirectory> {
    return new JobDirectory(await Deno.makeTempDir({ prefix: "balsa-mapreduce-" }));
  }

  /** Writes `count` deterministic text files of about `wordsEach` words each. */
  async writeBooks(count: number, wordsEach: number): Promise<string[]> {
    await Deno.mkdir(`${this.path}/books`, { recursive: true });
    const paths: string[] = [];
    for (let book = 0; book < count; book++) {
      const path = `${this.path}/books/book-${String(book).padStart(2, "0")}.txt`;
      await Deno.writeTextFile(path, textOf(book, wordsEach));
      paths.push(path);
    }
    return paths;
  }

  /** The output directory. */
  get output(): string {
    return `${this.path}/out`;
  }

  /** Returns all lines of the output, sorted. */
  async outputLines(): Promise<string[]> {
    const lines: string[] = [];
    for await (const { name } of Deno.readDir(this.output)) {
      lines.push(...linesOf(await Deno.readTextFile(`${this.output}/${name}`)));
    }
    return lines.sort();
  }

  /** Returns the options of an ordinary run. */
  options(module: string, changes: Partial<LocalJobOptions> = {}): LocalJobOptions {
    return {
      module,
      inputs: [`${this.path}/books/*.txt`],
      read: [],
      importHosts: [],
      reduces: 10,
      output: this.output,
      parameters: [],
      workers: 2,
      coordinators: 1,
      servers: null,
      leaseMs: 10_000,
      bufferBytes: null,
      keep: false,
      keepLogs: false,
      onOutput: () => {},
      onProblem: () => {},
      onStatus: () => {},
      ...changes,
    };
  }

  /** Removes everything. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.path, { recursive: true });
  }
}

/** Runs a job as processes until it ends, and returns its last status. */
export async function runJob(options: LocalJobOptions): ReturnType<LocalJob["finished"]> {
  await using job = await LocalJob.start(options);
  return await job.finished();
}

/** Runs a job sequentially in this process, and returns its output lines, sorted. */
export async function sequentialLines(
  job: Job,
  inputs: readonly string[],
  parameters: Readonly<Record<string, string>> = {},
): Promise<string[]> {
  return linesOf(await runSequential(job, inputs, { parameters })).sort();
}

/** Returns the non-empty lines of a string. */
function linesOf(text: string): string[] {
  return text.split("\n").filter((line) => line !== "");
}

/** Generates text from a small vocabulary with a skewed word frequency, including line breaks and punctuation. */
function textOf(seed: number, words: number): string {
  const random = seededRandom(seed);
  const parts: string[] = [];
  for (let index = 0; index < words; index++) {
    const rank = Math.floor(2000 * random() ** 4);
    parts.push(`${wordOf(rank)}${index % 11 === 10 ? ".\n" : " "}`);
  }
  return parts.join("");
}

/** Returns the word with the given frequency rank. It consists only of letters, some of which are not ASCII. */
function wordOf(rank: number): string {
  const letters = "aeioubdgklmnprstéß";
  let word = "";
  for (let rest = rank + 1; rest > 0; rest = Math.floor(rest / letters.length)) word += letters[rest % letters.length];
  return word;
}
