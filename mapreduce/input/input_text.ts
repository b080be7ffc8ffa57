/**
 * Reads input files, and decodes them with `raft/common/encoding/text.ts`. A file may be compressed.
 *
 * Input that is not UTF-8 fails the job, because different keys would become equal. So do bytes after gzip data, which
 * may be lost lines. A job on dirty logs can accept both.
 *
 * @module
 */
import { CompressionError, decompressed } from "./compression.ts";
import { accessHint, JobError } from "../errors.ts";
import { type FilePart, partOf } from "./inputs.ts";
import type { JobContext } from "../job.ts";
import { inputBlockBytes } from "../limits.ts";
import { readLines, readText, TextError, TextTooLongError } from "../../raft/common/encoding/text.ts";
import { messageOf } from "../../raft/common/errors/errors.ts";

const dirtyAdvice = "give --parameter dirtyInput=true";

/** Whether a job reads invalid UTF-8 as U+FFFD, and ignores bytes after gzip data. */
export function acceptsDirtyInput({ parameters }: JobContext): boolean {
  return parameters["dirtyInput"] === "true";
}

/** Reads a file's whole text. For `isDirty`, see {@link acceptsDirtyInput}. */
export async function readFileText(path: string, isDirty = false): Promise<string> {
  try {
    return await readText(blocksOf(partOf(path), isDirty), { replacesInvalid: isDirty });
  } catch (error) {
    throw unreadable(error);
  }
}

/** Yields a part's lines in batches. */
export async function* readFileLines(part: FilePart, isDirty: boolean): AsyncGenerator<readonly string[]> {
  try {
    yield* readLines(blocksOf(part, isDirty), { replacesInvalid: isDirty, linesBefore: part.linesBefore });
  } catch (error) {
    throw unreadable(error);
  }
}

function unreadable(error: unknown): JobError {
  return new JobError(`Cannot read the input file: ${accessHint(messageOf(error))}${adviceFor(error)}`, {
    cause: error,
  });
}

function adviceFor(error: unknown): string {
  if (error instanceof TextTooLongError) return "; split it into lines, and export mapLine";
  return error instanceof TextError ? `; if it is UTF-8 with a few damaged bytes, ${dirtyAdvice}` : "";
}

/** Yields a part's content, decompressed if necessary. Each block is valid until the next one is requested. */
async function* blocksOf({ path, start, end }: FilePart, isDirty: boolean): AsyncGenerator<Uint8Array> {
  using file = Deno.openSync(path, { read: true });
  const blocks = fileBlocks(file, (end ?? Infinity) - start);
  if (start > 0) {
    file.seekSync(start, Deno.SeekMode.Start);
    return yield* blocks;
  }
  const first = blocks.next();
  if (first.done) return;
  const isComplete = yield* decompressed(first.value, blocks);
  if (isComplete || isDirty) return;
  throw new CompressionError(
    `other bytes follow its gzip data; replace it with an intact copy, or to ignore them, ${dirtyAdvice}`,
  );
}

function* fileBlocks(file: Deno.FsFile, maxBytes: number): Generator<Uint8Array> {
  const buffer = new Uint8Array(inputBlockBytes);
  for (let left = maxBytes; left > 0;) {
    const count = file.readSync(buffer.subarray(0, left));
    if (count === null) return;
    left -= count;
    if (count > 0) yield buffer.subarray(0, count);
  }
}
