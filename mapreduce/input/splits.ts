/**
 * Splits large input files at line ends, so that several workers can map one file.
 *
 * Each such file is read once before the job starts, to number its lines. A compressed file is not split: its
 * reader cannot start after any line feed byte.
 *
 * @module
 */
import { compressionOf } from "./compression.ts";
import { JobError } from "../errors.ts";
import { type FilePart, groupBySize, type InputFile, type MapInput, partOf } from "./inputs.ts";
import { tasksPerWorker, usualMapBytes } from "../limits.ts";
import { messageOf } from "../../raft/common/errors/errors.ts";

const lineFeed = 10;
const blockBytes = 1024 * 1024;

/** Like `groupInputs`, for a job with `independentLines`: also splits the files that would keep other workers waiting. */
export async function splitInputs(
  files: readonly InputFile[],
  workers: number,
  signal?: AbortSignal,
): Promise<MapInput[][]> {
  const totalBytes = files.reduce((sum, { textBytes }) => sum + textBytes, 0);
  const taskBytes = totalBytes / (tasksPerWorker * workers);
  const sized: { readonly input: MapInput; readonly textBytes: number }[] = [];
  for (const { path, textBytes } of files) {
    const count = Math.round(textBytes / taskBytes);
    const isWorthSplitting = workers > 1 && count > 1 && textBytes > usualMapBytes;
    const inputs = isWorthSplitting ? await splitFile(path, Math.ceil(textBytes / count), signal) : [path];
    for (const input of inputs) sized.push({ input, textBytes: textBytes / inputs.length });
  }
  return groupBySize(sized, workers).map((group) => group.map(({ input }) => input));
}

/** Returns parts that end with the first line that reaches `partBytes`, or only the path if the file cannot be split. */
export async function splitFile(path: string, partBytes: number, signal?: AbortSignal): Promise<MapInput[]> {
  const splitter = new Splitter(path, partBytes);
  const buffer = new Uint8Array(blockBytes);
  try {
    using file = await Deno.open(path);
    for (let isFirst = true;; isFirst = false) {
      signal?.throwIfAborted();
      const length = await file.read(buffer);
      if (length === null) return splitter.parts();
      const block = buffer.subarray(0, length);
      if (isFirst && compressionOf(block) !== null) return [path];
      splitter.add(block);
    }
  } catch (error) {
    signal?.throwIfAborted();
    throw new JobError(`Cannot read the input file ${path}: ${messageOf(error)}`, { cause: error });
  }
}

/** Finds the parts of a file in its consecutive blocks. */
class Splitter {
  readonly #partBytes: number;
  readonly #finished: FilePart[] = [];
  #current: FilePart;
  #offset = 0;
  #lines = 0;

  constructor(path: string, partBytes: number) {
    this.#partBytes = partBytes;
    this.#current = partOf(path);
  }

  add(block: Uint8Array): void {
    for (let at = block.indexOf(lineFeed); at !== -1; at = block.indexOf(lineFeed, at + 1)) {
      this.#lines++;
      const end = this.#offset + at + 1;
      if (end - this.#current.start < this.#partBytes) continue;
      this.#finished.push({ ...this.#current, end });
      this.#current = { ...this.#current, start: end, linesBefore: this.#lines };
    }
    this.#offset += block.length;
  }

  parts(): FilePart[] {
    return this.#current.start === this.#offset ? this.#finished : [...this.#finished, this.#current];
  }
}
