/**
 * Defines, validates and loads a job. A job is a module that exports `reduce`, either `mapLine` or `map`, and
 * optionally `combine`, `partition` and `independentLines`.
 *
 * @example Word count, the whole job
 * ```ts
 * import type { KeyValue } from "@balsa/balsa/mapreduce";
 *
 * export function* mapLine(line: string): Iterable<KeyValue> {
 *   for (const [word] of line.matchAll(/(?:\p{Letter}[\p{Mark}\p{Join_Control}]*)+/gu)) yield { key: word, value: "1" };
 * }
 *
 * export function reduce(_key: string, values: Iterable<string>): string {
 *   let count = 0;
 *   for (const value of values) count += Number(value);
 *   return String(count);
 * }
 * ```
 *
 * @module
 */
import { errorText, JobError } from "./errors.ts";
import { decodeText, TextError } from "../raft/common/encoding/text.ts";
import { createHash } from "node:crypto";

/** A pair that a map function returns. */
export interface KeyValue {
  /** The key. `reduce` is called once per key, with the values of all pairs that have this key. */
  readonly key: string;
  /** Any string. */
  readonly value: string;
}

/** Several pairs, in an array or from a generator. */
export type KeyValues = Iterable<KeyValue> | AsyncIterable<KeyValue>;

/** The context that a job's functions receive in addition to their input. */
export interface JobContext {
  /** The values of `--parameter NAME=VALUE`. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The path of the input file that is being mapped, exactly as the user specified it; "" in `reduce`. */
  readonly file: string;
  /** The 1-based number of the line that `mapLine` was called with; 0 elsewhere. */
  readonly line: number;
  /**
   * Adds `by` (default 1) to a counter, as in `context.count("lines without a date")`. The totals are shown while the
   * job runs. If a task is executed several times, only the counts of one attempt are included.
   */
  count(name: string, by?: number): void;
}

/** Maps one line of an input file to pairs. Must return the same pairs each time it is called with the same line. */
export type MapLineFunction = (line: string, context: JobContext) => KeyValues | Promise<KeyValues>;

/** Maps a whole input file to pairs. Must return the same pairs each time it is called with the same file. */
export type MapFunction = (filename: string, contents: string, context: JobContext) => KeyValues | Promise<KeyValues>;

/**
 * Reduces all values of a key to one result. The values can be iterated only once, because they may not fit into
 * memory. They are ordered by input file, and within a file in the order in which they were emitted.
 */
export type ReduceFunction = (
  key: string,
  values: Iterable<string>,
  context: JobContext,
) => string | Promise<string>;

/**
 * Combines several values of a key into one, so that less data is written. The function runs in the worker that emitted
 * the values. It may be called any number of times, including on its own results. Combining must not change the result
 * of `reduce`.
 */
export type CombineFunction = (key: string, values: readonly string[], context: JobContext) => string;

/**
 * Returns the index of the reduce task for a key: an integer with `0 <= result < reduces`. It must always return the
 * same index for the same key.
 */
export type PartitionFunction = (key: string, reduces: number) => number;

/** A job's functions. It has either `mapLine` or `map`. */
export interface Job {
  /** See {@link MapLineFunction}; null for a job that maps whole files. */
  readonly mapLine: MapLineFunction | null;
  /** See {@link MapFunction}; null for a job that maps lines. */
  readonly map: MapFunction | null;
  /** See {@link ReduceFunction}. */
  readonly reduce: ReduceFunction;
  /** See {@link CombineFunction}. It is null if the job has no combine function. */
  readonly combine: CombineFunction | null;
  /** See {@link PartitionFunction}. If it is null, keys are partitioned by their hash. */
  readonly partition: PartitionFunction | null;
  /**
   * Whether `mapLine` remembers nothing of earlier lines, such as a CSV header. Only then does `balsa mapreduce run`
   * split a large file among its workers. Otherwise, one worker maps all lines of a file, in order.
   */
  readonly independentLines?: boolean;
}

/**
 * Validates that a module is a job. Otherwise throws a {@link JobError} that names the problem. `where` identifies the
 * module in messages.
 */
export function jobFromModule(module: Readonly<Record<string, unknown>>, where: string): Job {
  const cannot = (problem: string): JobError => new JobError(`Cannot run the job ${where}: ${problem}`);
  for (const name of ["mapLine", "map", "reduce", "combine", "partition"]) {
    const value = module[name];
    if (value === undefined || typeof value === "function") continue;
    throw cannot(`its export ${name} is of type ${typeof value}, not a function`);
  }
  const { mapLine = null, map = null, reduce, combine = null, partition = null } = module;
  if (mapLine === null && map === null) {
    throw cannot(
      'it does not export a function map; add "export function mapLine(line)" or "export function map(name, contents)"',
    );
  }
  if (mapLine !== null && map !== null) {
    throw cannot("it exports both map and mapLine; keep map for whole files, or mapLine for one line at a time");
  }
  if (reduce === undefined) {
    throw cannot('it does not export a function reduce; add "export function reduce(key, values)"');
  }
  const splitting = module["independentLines"] === true ? { independentLines: true } : {};
  // Parameter and result types can be checked only when the functions are called; the callers check the results.
  return { mapLine, map, reduce, combine, partition, ...splitting } as Job;
}

/**
 * Imports the module at `url`. This is Balsa's only import whose specifier is not known in advance. Rejects with
 * {@link JobError} if the module cannot be loaded, is not a job, or does not match `hash`. A mismatch means that the
 * module was edited after the job was submitted, so some tasks may have used the old code.
 */
export async function loadJob(url: string, hash = ""): Promise<Job> {
  await readModule(url);
  let module: Readonly<Record<string, unknown>>;
  try {
    module = await import(url);
  } catch (error) {
    throw new JobError(`Cannot load the job ${url}: ${errorText(error)}`, { cause: error });
  }
  if (hash !== "" && await hashModule(url) !== hash) {
    throw new JobError(`Cannot continue the job ${url}: it has changed since it was submitted; run it again`);
  }
  return jobFromModule(module, url);
}

/** Returns the hash of a module's own file, not including its imports. Returns "" if the module is not a local file. */
export async function hashModule(url: string): Promise<string> {
  const bytes = await readModule(url);
  return bytes === null ? "" : createHash("sha256").update(bytes).digest("hex");
}

/**
 * Returns the bytes of a module, or null if it is not a local file. Refuses a file that is not UTF-8, because `import`
 * would silently replace its invalid bytes.
 */
async function readModule(url: string): Promise<Uint8Array | null> {
  if (!url.startsWith("file:")) return null;
  try {
    const bytes = await Deno.readFile(new URL(url));
    decodeText(bytes);
    return bytes;
  } catch (error) {
    const reason = error instanceof TextError ? error.message : errorText(error);
    throw new JobError(`Cannot load the job ${url}: ${reason}`, { cause: error });
  }
}
