/**
 * Executes a map task: reads its input files, calls the job's map function, and writes one run for each reduce task. A
 * run is a file of key/value pairs, sorted by key.
 *
 * Pairs are collected in memory. When there are too many, they are sorted and written to disk ("spilled"). At the end,
 * the spills for each reduce task are merged, as in an external sort.
 *
 * @module
 */
import { isAbsolute } from "node:path";
import type { Progress, TaskContext } from "../context.ts";
import { JobError } from "../errors.ts";
import { checkedPartition, combineGroup, GroupBuffer } from "./group_buffer.ts";
import { acceptsDirtyInput, readFileLines, readFileText } from "../input/input_text.ts";
import { mapDirectory, type MapInput, partOf, runPath } from "../input/inputs.ts";
import type { Job, KeyValue, KeyValues, PartitionFunction } from "../job.ts";
import { fewerRuns, mergeRuns } from "./merge.ts";
import type { TaskGrant } from "../protocol/protocol.ts";
import { type Group, RunWriter } from "./run_file.ts";
import { truncate } from "../../raft/common/encoding/truncate.ts";

/** The dependencies of a running task. */
export interface TaskTools {
  /** The job's functions. */
  readonly job: Job;
  /** The context that is passed to the job's functions. */
  readonly context: TaskContext;
  /** See {@link Progress}. */
  readonly progress: Progress;
  /** Approximate number of bytes of pairs that a map task buffers before it writes them to disk. */
  readonly bufferBytes: number;
}

/** Receives pairs. */
interface PairSink {
  add(key: string, value: string): void;
}

/**
 * Executes a map task on these files. Rejects if the job's code throws (with that error), or if files cannot be read or
 * written.
 */
export async function runMapTask(grant: TaskGrant, files: readonly MapInput[], tools: TaskTools): Promise<void> {
  const { id, settings } = grant;
  const directory = mapDirectory(settings.workDirectory, id.index, id.attempt);
  await Deno.mkdir(directory, { recursive: true });
  const output = new MapOutput(directory, settings.reduces, tools);
  for (const file of files) await mapFile(tools, settings.inputDirectory, file, output);
  output.finish((reduce) => runPath(settings.workDirectory, id.index, id.attempt, reduce));
}

/**
 * Calls the job's `map` function with the contents of a file, or its `mapLine` function with each line of the file.
 * Passes all resulting pairs to `sink`.
 */
export async function mapFile(
  { job, context, progress }: Pick<TaskTools, "job" | "context" | "progress">,
  inputDirectory: string,
  input: MapInput,
  sink: PairSink,
): Promise<void> {
  const part = partOf(input);
  const file = part.path;
  const path = isAbsolute(file) ? file : `${inputDirectory}/${file}`;
  const isDirty = acceptsDirtyInput(context);
  context.begin(part);
  const { map, mapLine } = job;
  if (map !== null) {
    const contents = await readFileText(path, isDirty);
    await takePairs(map(file, contents, context), sink);
  } else if (mapLine !== null) {
    for await (const lines of readFileLines({ ...part, path }, isDirty)) {
      for (const line of lines) {
        context.nextLine();
        // Pairs are usually available synchronously. Awaiting each line would cost more than processing it.
        const taken = takePairs(mapLine(line, context), sink);
        if (taken !== null) await taken;
      }
      progress.step();
    }
  }
}

/**
 * Passes all pairs to `sink`. Returns null if the pairs were available synchronously. Otherwise returns a promise that
 * resolves after the last pair.
 */
function takePairs(pairs: KeyValues | Promise<KeyValues>, sink: PairSink): Promise<void> | null {
  if (pairs instanceof Promise || !isSynchronous(pairs)) return takeLater(pairs, sink);
  for (const pair of pairs) {
    checkPair(pair);
    sink.add(pair.key, pair.value);
  }
  return null;
}

async function takeLater(pairs: KeyValues | Promise<KeyValues>, sink: PairSink): Promise<void> {
  const made = await pairs;
  if (isSynchronous(made)) return void takePairs(made, sink);
  for await (const pair of made) {
    checkPair(pair);
    sink.add(pair.key, pair.value);
  }
}

/** Returns true for an iterable and false for an async iterable. Throws {@link JobError} for anything else. */
function isSynchronous(pairs: KeyValues): pairs is Iterable<KeyValue> {
  if (typeof pairs === "object" && pairs !== null) {
    if (Symbol.iterator in pairs) return true;
    if (Symbol.asyncIterator in pairs) return false;
  }
  throw new JobError(
    `Cannot use what map returned: it is of type ${typeof pairs}; map must return pairs { key, value }, as an array or by ` +
      `"function*" and "yield"`,
  );
}

/** Throws {@link JobError} unless `pair` is valid. */
function checkPair(pair: KeyValue): void {
  if (typeof pair === "object" && pair !== null && typeof pair.key === "string" && typeof pair.value === "string") {
    return;
  }
  throw new JobError(
    `Cannot use a pair that map returned: it is ${truncate(Deno.inspect(pair, { depth: 1 }), 200)}; it must be ` +
      `{ key, value }, both strings`,
  );
}

/** Collects and writes a map task's pairs. */
class MapOutput {
  readonly #directory: string;
  readonly #reduces: number;
  readonly #tools: TaskTools;
  readonly #buffer: GroupBuffer;
  readonly #partition: PartitionFunction;
  #spills = 0;

  constructor(directory: string, reduces: number, tools: TaskTools) {
    this.#directory = directory;
    this.#reduces = reduces;
    this.#tools = tools;
    this.#buffer = new GroupBuffer(tools.job.combine, tools.context);
    this.#partition = checkedPartition(tools.job.partition);
  }

  /** Adds a pair. */
  add(key: string, value: string): void {
    this.#tools.progress.step();
    this.#buffer.add(key, value);
    if (this.#buffer.bytes < this.#tools.bufferBytes) return;
    this.#buffer.combineAll();
    // Spill only if the buffer is still at least half full after the job's combiner has run.
    if (this.#buffer.bytes >= this.#tools.bufferBytes / 2) this.#spill();
  }

  /** Writes one run for each reduce task, to the path that `pathOf` returns. */
  finish(pathOf: (reduce: number) => string): void {
    if (this.#spills === 0) return this.#write(pathOf);
    this.#spill();
    for (let reduce = 0; reduce < this.#reduces; reduce++) this.#mergeSpills(reduce, pathOf(reduce));
  }

  #spill(): void {
    const spill = this.#spills++;
    this.#write((reduce) => this.#spillPath(spill, reduce));
  }

  #spillPath(spill: number, reduce: number): string {
    return `${this.#directory}/spill-${spill}-${reduce}`;
  }

  #write(pathOf: (reduce: number) => string): void {
    this.#buffer.drain(this.#partition, this.#reduces, (reduce, groups) => {
      using writer = new RunWriter(pathOf(reduce));
      for (const group of groups) writer.add(group);
      writer.finish();
      this.#tools.progress.step();
    });
  }

  #mergeSpills(reduce: number, path: string): void {
    const { job: { combine }, context, progress } = this.#tools;
    const spills = Array.from({ length: this.#spills }, (_, spill) => this.#spillPath(spill, reduce));
    const runs = fewerRuns(spills, this.#directory, progress);
    using writer = new RunWriter(path);
    const merged = mergeRuns(runs);
    for (
      const group of combine === null ? merged : combined(merged, (group) => combineGroup(combine, group, context))
    ) {
      writer.add(group);
      progress.step();
    }
    writer.finish();
    for (const name of new Set([...spills, ...runs])) Deno.removeSync(name);
  }
}

/** Merges adjacent groups of the same key into one group with one combined value. */
function* combined(groups: Iterable<Group>, combine: (group: Group) => string): Generator<Group> {
  let key = "";
  let values: string[] = [];
  let times: number[] = [];
  const group = (): Group => ({ key, values: [combine({ key, values, times })], times: [1] });
  for (const next of groups) {
    if (next.key !== key && values.length > 0) {
      yield group();
      values = [];
      times = [];
    }
    key = next.key;
    values.push(...next.values);
    times.push(...next.times);
  }
  if (values.length > 0) yield group();
}
