/**
 * Reads input files, and decodes them with `raft/encoding/text.ts`. A file may be plain text or gzip; its first bytes
 * show which. Invalid UTF-8 is replaced with U+FFFD and reported, so that one bad byte in a terabyte does not fail a
 * job.
 *
 * @module
 */
import { createInflateRaw, type InflateRaw } from "node:zlib";
import { accessHint, JobError } from "./errors.ts";
import { inputBlockBytes } from "./limits.ts";
import { crc32 } from "../raft/encoding/checksums.ts";
import { readLines, readText, TextError } from "../raft/encoding/text.ts";

/** Whether these are the first bytes of a gzip file (RFC 1952, section 2.3.1). No UTF-8 text begins with them. */
export function isGzip(bytes: Uint8Array): boolean {
  return bytes[0] === 0x1f && bytes[1] === 0x8b;
}

/** Reads a file's whole text. Calls `onInvalid` if it is not valid UTF-8. */
export async function readFileText(path: string, onInvalid: () => void): Promise<string> {
  try {
    return await readText(blocksOf(path), { onInvalid });
  } catch (error) {
    throw unreadable(error);
  }
}

/** Yields a file's lines in batches. Calls `onInvalid` for each chunk that is not valid UTF-8. */
export async function* readFileLines(path: string, onInvalid: () => void): AsyncGenerator<readonly string[]> {
  try {
    yield* readLines(blocksOf(path), { onInvalid });
  } catch (error) {
    throw unreadable(error);
  }
}

function unreadable(error: unknown): JobError {
  const hint = error instanceof TextError ? "; if the file is too large, split it into lines and export mapLine" : "";
  return new JobError(`Cannot read the input file: ${accessHint(reasonOf(error))}${hint}`, { cause: error });
}

/** Yields a file's content, decompressed if necessary. Each block is valid until the next one is requested. */
async function* blocksOf(path: string): AsyncGenerator<Uint8Array> {
  using file = Deno.openSync(path, { read: true });
  const blocks = fileBlocks(file);
  const first = blocks.next();
  if (first.done) return;
  if (isGzip(first.value)) {
    yield* gunzipped(first.value, blocks);
  } else {
    yield first.value;
    yield* blocks;
  }
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

// A gzip file (RFC 1952) is a sequence of *members*. Each member has a header, deflated bytes, and an eight-byte
// trailer with a checksum and the length. Like `gzip -d`, this code ignores trailing bytes that do not start a member.
// It does not use `createGunzip`, which would fail on such bytes and lose the preceding text.

async function* gunzipped(first: Uint8Array, rest: Iterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const source = new CompressedBytes(first, rest);
  try {
    while (source.beginsMember()) yield* inflated(source);
  } catch (error) {
    throw new Error(`it is a damaged gzip file (${reasonOf(error)}); replace it with an intact copy`, { cause: error });
  }
}

/** A reader over the bytes of a compressed file. */
class CompressedBytes {
  #block: Uint8Array;
  readonly #rest: Iterator<Uint8Array>;

  constructor(first: Uint8Array, rest: Iterator<Uint8Array>) {
    this.#block = first;
    this.#rest = rest;
  }

  /**
   * Consumes the rest of the current block, or the next block if nothing is left. Returns an empty array at the end of
   * the file.
   */
  some(): Uint8Array {
    const block = this.#block.length > 0 ? this.#block : this.#rest.next().value ?? this.#block;
    this.#block = empty;
    return block;
  }

  /** Puts back the last `count` bytes of `taken`. */
  putBack(taken: Uint8Array, count: number): void {
    this.#block = taken.subarray(taken.length - count);
  }

  /** Consumes and returns `count` bytes. */
  take(count: number): Uint8Array {
    return Uint8Array.from({ length: count }, () => {
      const block = this.some();
      if (block[0] === undefined) throw new Error("unexpected end of file");
      this.putBack(block, block.length - 1);
      return block[0];
    });
  }

  /**
   * Consumes the two magic bytes of a member. Returns false at the end of the file, or if the next bytes are not the
   * magic bytes.
   */
  beginsMember(): boolean {
    for (const expected of [0x1f, 0x8b]) {
      const block = this.some();
      if (block[0] !== expected) return false;
      this.putBack(block, block.length - 1);
    }
    return true;
  }
}

const empty = new Uint8Array(0);

/** Skips the rest of a member's header. */
function skipHeader(source: CompressedBytes): void {
  const [method, flags = 0] = source.take(8);
  if (method !== 8) throw new Error("unknown compression method");
  if ((flags & 4) !== 0) {
    const [low = 0, high = 0] = source.take(2);
    source.take(low + 256 * high);
  }
  // Skip the file name and the comment, each terminated by a zero byte.
  for (const flag of [8, 16]) while ((flags & flag) !== 0 && source.take(1)[0] !== 0);
  if ((flags & 2) !== 0) source.take(2);
}

/** Yields the decompressed content of a member whose magic bytes have been read. */
async function* inflated(source: CompressedBytes): AsyncGenerator<Uint8Array> {
  skipHeader(source);
  const inflate = createInflateRaw({ chunkSize: inputBlockBytes });
  const feeding = feed(inflate, source);
  let checksum = 0;
  let length = 0;
  for await (const block of inflate) {
    checksum = crc32(block, checksum);
    length += block.length;
    yield block;
  }
  await feeding;
  const end = new DataView(source.take(8).buffer);
  if (end.getUint32(0, true) !== checksum) throw new Error("incorrect data check");
  if (end.getUint32(4, true) !== length % 2 ** 32) throw new Error("incorrect length check");
}

/** Feeds the decompressor until it reaches the end of the member, and puts back the unused bytes. */
async function feed(inflate: InflateRaw, source: CompressedBytes): Promise<void> {
  for (let given = 0; !inflate.destroyed;) {
    // Copy the block, because the decompressor holds on to its input while the read buffer is reused.
    const block = source.some().slice();
    if (block.length === 0) break;
    given += block.length;
    await new Promise<void>((resolve) => inflate.write(block, () => resolve()));
    if (inflate.bytesWritten === given) continue;
    source.putBack(block, given - inflate.bytesWritten);
    break;
  }
  inflate.end();
}

function* fileBlocks(file: Deno.FsFile): Generator<Uint8Array> {
  const buffer = new Uint8Array(inputBlockBytes);
  for (;;) {
    const count = file.readSync(buffer);
    if (count === null) return;
    if (count > 0) yield buffer.subarray(0, count);
  }
}
