/**
 * The files of a job: the input files of each map task, and the layout of the work directory.
 *
 * ```text
 * <work>/map-<m>                           the input files of map task m, or parts of them, as JSON
 * <work>/map-<m>.<attempt>/reduce-<r>      pairs of map task m for reduce task r, sorted
 * <work>/reduce-<r>.<attempt>/mr-out-<r>   output of reduce task r
 * <work>/result/mr-out-<r>                 output of the winning attempts, moved here by the publish task
 * <output>/mr-out-<r>                      the `result` directory under its final name
 * ```
 *
 * A task may be executed several times, and each execution is an *attempt*. The first attempt to complete wins. Each
 * attempt has its own directory, so a slower attempt overwrites nothing. The coordinator passes an attempt's number to
 * other workers only once the attempt is complete. So no worker reads a file that is being written, and all output
 * comes from complete attempts. The job's last task, the *publish task*, creates the output directory atomically, by
 * one rename.
 *
 * The work directory and the output directory must be on the same file system, and all workers must share that file
 * system.
 *
 * @module
 */
import { compressionOf, signatureBytes, zstdContentBytes } from "./compression.ts";
import { JobError } from "../errors.ts";
import { maxMaps, openingBytes, tasksPerWorker, usualMapBytes } from "../limits.ts";
import { syncsDirectories } from "../../raft/common/platform/operating_system.ts";
import { messageOf } from "../../raft/common/errors/errors.ts";

/** Returns the path of the file that lists a map task's input files. */
function inputsPath(workDirectory: string, map: number): string {
  return `${workDirectory}/map-${map}`;
}

/** The directory of an attempt at a map task. */
export function mapDirectory(workDirectory: string, map: number, attempt: number): string {
  return `${workDirectory}/map-${map}.${attempt}`;
}

/** Returns the path of a *run*: the file of sorted pairs that one map task has produced for one reduce task. */
export function runPath(workDirectory: string, map: number, attempt: number, reduce: number): string {
  return `${mapDirectory(workDirectory, map, attempt)}/reduce-${reduce}`;
}

/** The directory of an attempt at a reduce task. */
export function reduceDirectory(workDirectory: string, reduce: number, attempt: number): string {
  return `${workDirectory}/reduce-${reduce}.${attempt}`;
}

/** The name of an output file, which is the same in every directory. */
export function outputName(reduce: number): string {
  return `mr-out-${reduce}`;
}

/** The directory in which the output files are collected. */
export function resultDirectory(workDirectory: string): string {
  return `${workDirectory}/result`;
}

/** Syncs a directory, so that its entries survive a power failure. */
export function syncDirectory(path: string): void {
  if (!syncsDirectories) return;
  const directory = Deno.openSync(path, { read: true });
  using _directory = directory; // See `tests/minify_long_test.ts`.
  directory.syncSync();
}

/** An input file. */
export interface InputFile {
  /** The file's path, exactly as the user specified it. The job's code receives the path in this form. */
  readonly path: string;
  /** The uncompressed size in bytes. It may be too low for a compressed file, which need not declare its whole size. */
  readonly textBytes: number;
}

/** Consecutive lines of a file; see `splits.ts`. */
export interface FilePart {
  readonly path: string;
  /** The offset of the first byte. */
  readonly start: number;
  /** The offset after the last byte; null for the end of the file. */
  readonly end: number | null;
  readonly linesBefore: number;
}

/** What a map task reads: the path of a whole file, or a part. */
export type MapInput = string | FilePart;

/** Returns an input as a part, which may be the whole file. */
export function partOf(input: MapInput): FilePart {
  return typeof input === "string" ? { path: input, start: 0, end: null, linesBefore: 0 } : input;
}

/** Returns an input file's size. Throws {@link JobError} if it cannot be read. */
export function examineInput(path: string): InputFile {
  try {
    using file = Deno.openSync(path, { read: true });
    const { size, isFile } = file.statSync();
    if (!isFile) throw new JobError("it is not a file");
    const bytes = new Uint8Array(signatureBytes);
    const format = compressionOf(bytes.subarray(0, file.readSync(bytes) ?? 0));
    if (format === "zstd") return { path, textBytes: Math.max(size, zstdContentBytes(bytes)) };
    if (format === null || size < 4) return { path, textBytes: size };
    file.seekSync(-4, Deno.SeekMode.End);
    if (file.readSync(bytes) !== 4) return { path, textBytes: size };
    return { path, textBytes: Math.max(size, new DataView(bytes.buffer).getUint32(0, true)) };
  } catch (error) {
    throw new JobError(`Cannot read the input file ${path}: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Groups adjacent files into map tasks, so that a job may have any number of files. Creates a few tasks per worker, all
 * of similar size. Creates more tasks if the average task would otherwise exceed `usualMapBytes`.
 */
export function groupInputs(files: readonly InputFile[], workers: number): string[][] {
  return groupBySize(files, workers).map((group) => group.map(({ path }) => path));
}

/** See {@link groupInputs}. */
export function groupBySize<Item extends Pick<InputFile, "textBytes">>(
  files: readonly Item[],
  workers: number,
): Item[][] {
  const cost = ({ textBytes }: Item): number => textBytes + openingBytes;
  const total = files.reduce((sum, file) => sum + cost(file), 0);
  const count = Math.min(maxMaps, Math.max(tasksPerWorker * workers, Math.ceil(total / usualMapBytes)));
  const groups: Item[][] = Array.from({ length: count }, () => []);
  let before = 0;
  for (const file of files) {
    groups[Math.floor(count * (before + cost(file) / 2) / total)]?.push(file);
    before += cost(file);
  }
  return groups.filter((group) => group.length > 0);
}

/** Writes the list of files of each map task. */
export async function writeInputs(workDirectory: string, groups: readonly (readonly MapInput[])[]): Promise<void> {
  await Deno.mkdir(workDirectory, { recursive: true, mode: 0o700 });
  for (const [map, inputs] of groups.entries()) {
    await Deno.writeTextFile(inputsPath(workDirectory, map), JSON.stringify(inputs));
  }
}

/** Reads the list of files of a map task. Rejects with {@link JobError} if the list cannot be read. */
export async function readInputs(workDirectory: string, map: number): Promise<readonly MapInput[]> {
  const path = inputsPath(workDirectory, map);
  try {
    return JSON.parse(await Deno.readTextFile(path));
  } catch (error) {
    throw new JobError(
      `Cannot read the list of input files ${path}: ${
        messageOf(error)
      }; every worker needs access to the job's work directory, ` +
        'so pass it to "balsa mapreduce worker" with --write',
      { cause: error },
    );
  }
}

/** Formats a position in the input. Returns "" if there is no current file. */
export function placeName(file: string, line: number): string {
  return line === 0 ? file : `${file}, line ${line}`;
}
