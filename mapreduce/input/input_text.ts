/**
 * Reads input files, and decodes them with `raft/common/encoding/text.ts`. A file may be compressed. Invalid UTF-8 is replaced
 * with U+FFFD and reported, so that one bad byte in a terabyte does not fail a job.
 *
 * @module
 */
import { decompressed } from "./compression.ts";
import { accessHint, JobError } from "../errors.ts";
import { type FilePart, partOf } from "./inputs.ts";
import { inputBlockBytes } from "../limits.ts";
import { utf8Blocks } from "./utf16.ts";
import { readLines, readText, TextError } from "../../raft/common/encoding/text.ts";

/** Reads a file's whole text. Calls `onInvalid` if it is not valid UTF-8. */
export async function readFileText(path: string, onInvalid: () => void): Promise<string> {
  try {
    return await readText(utf8Blocks(blocksOf(partOf(path))), { onInvalid });
  } catch (error) {
    throw unreadable(error);
  }
}

/** Yields a part's lines in batches. Calls `onInvalid` for each chunk that is not valid UTF-8. */
export async function* readFileLines(part: FilePart, onInvalid: () => void): AsyncGenerator<readonly string[]> {
  try {
    const blocks = part.linesBefore > 0 ? blocksOf(part) : utf8Blocks(blocksOf(part));
    yield* readLines(blocks, { onInvalid, linesBefore: part.linesBefore });
  } catch (error) {
    throw unreadable(error);
  }
}

function unreadable(error: unknown): JobError {
  const hint = error instanceof TextError ? "; if the file is too large, split it into lines and export mapLine" : "";
  return new JobError(`Cannot read the input file: ${accessHint(reasonOf(error))}${hint}`, { cause: error });
}

/** Yields a part's content, decompressed if necessary. Each block is valid until the next one is requested. */
async function* blocksOf({ path, start, end }: FilePart): AsyncGenerator<Uint8Array> {
  using file = Deno.openSync(path, { read: true });
  const blocks = fileBlocks(file, (end ?? Infinity) - start);
  if (start > 0) {
    file.seekSync(start, Deno.SeekMode.Start);
    return yield* blocks;
  }
  const first = blocks.next();
  if (first.done) return;
  const isComplete = yield* decompressed(first.value, blocks);
  if (!isComplete) console.warn(`${path} has other bytes after its gzip data; they are ignored`);
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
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
