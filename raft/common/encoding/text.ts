/**
 * Decodes user-supplied text from files and streams, in the forms that editors, spreadsheets and other systems produce:
 *
 * - Only UTF-8 is accepted, with or without a byte order mark (BOM). Invalid bytes cause an error that gives their
 *   position. Without this check, the non-ASCII characters of a file in a Windows code page would become U+FFFD, and
 *   two different keys in the file could become equal.
 * - Lines end in LF or CRLF. The last line needs no line ending. A bare CR ends a line only if the input has no LF, as
 *   in files exported by old Mac spreadsheets.
 *
 * @module
 */
import { utf8Bytes } from "./fields.ts";

/** Default maximum size of a line or a whole input, in bytes. It equals the maximum length of a string in V8. */
export const maxTextBytes: number = 512 * 1024 * 1024 - 24;

/** Options for reading text. */
export interface TextOptions {
  /** Maximum size of a line in bytes; {@link maxTextBytes} by default. */
  readonly maxLineBytes?: number;
  /**
   * Whether to keep the CR of a line that ends in CRLF. Set it for formats in which a line break can be part of the
   * data. Defaults to false.
   */
  readonly keepsCr?: boolean;
  /** Whether invalid bytes are decoded as U+FFFD. By default, they are an error. */
  readonly replacesInvalid?: boolean;
  /** The number of lines that precede the input in its file. If there are any, it has no BOM. */
  readonly linesBefore?: number;
  /** Called with each block before it is buffered. It may throw to refuse the input. */
  readonly onBlock?: (block: Uint8Array) => void;
  /**
   * Receives a long line in parts, each of which ends before a comma. Only the rest is yielded as the line. Once it
   * returns false, it has not taken that part, and is not called again.
   */
  readonly onPart?: (text: string) => boolean;
}

/** Thrown when the input cannot be decoded. The message gives the position and says what to do. */
export class TextError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "TextError";
}

/** Thrown when a line or the whole input exceeds its size limit. */
export class TextTooLongError extends TextError {}

const lineFeed = 10;
const comma = 44;

/** From this length on, a line is offered in parts. */
const longLineBytes = 64 * 1024;

/**
 * Yields the lines of the input in batches. `blocks` are the chunks of the input; their producer may reuse a block's
 * buffer once the next block is requested.
 */
export async function* readLines(
  blocks: AsyncIterable<Uint8Array>,
  options: TextOptions = {},
): AsyncGenerator<readonly string[]> {
  const { maxLineBytes = maxTextBytes, keepsCr = false, replacesInvalid = false, linesBefore = 0, onBlock } = options;
  let { onPart } = options;
  const pending = new PendingBytes();
  let count = linesBefore;
  const checkLength = (bytes: number, index: number): void => {
    if (bytes <= maxLineBytes) return;
    throw new TextTooLongError(`line ${index + 1} is too long: it has more than ${maxLineBytes} bytes`);
  };
  const take = (length: number, isEnd = false): string[] => {
    const text = decodeUtf8(pending.take(length), replacesInvalid, count);
    const lines = text.split(isEnd && count === 0 ? "\r" : keepsCr || !text.includes("\r") ? "\n" : /\r?\n/);
    // `split` leaves an empty string after the last line ending: drop it. If the input ends without a line ending, the
    // last element is a real line and is kept.
    if (!isEnd || lines.at(-1) === "") lines.pop();
    // The `for await` loop below checks the length of only the first line of each block, so check the other lines here.
    // If all lines together are within the limit, no single line can exceed it.
    if (maxLineBytes < length) { for (const [at, line] of lines.entries()) checkLength(utf8Bytes(line), count + at); }
    count += lines.length;
    return lines;
  };
  for await (const block of blocks) {
    onBlock?.(block);
    const first = block.indexOf(lineFeed);
    const last = block.lastIndexOf(lineFeed);
    checkLength(pending.length + (first === -1 ? block.length : first), count);
    const complete = pending.length + last + 1;
    pending.add(block);
    if (last !== -1) yield take(complete);
    else if (onPart !== undefined && pending.length > longLineBytes && block.includes(comma)) {
      const length = complete + block.lastIndexOf(comma);
      if (onPart(decodeUtf8(pending.peek(length), replacesInvalid, count))) pending.take(length);
      else onPart = undefined;
      yield [];
    }
  }
  if (pending.length > 0) yield take(pending.length, true).map((line) => line.replace(/\r$/, ""));
}

/** Yields the lines of the input one by one. */
export async function* eachLine(blocks: AsyncIterable<Uint8Array>, options: TextOptions = {}): AsyncGenerator<string> {
  for await (const lines of readLines(blocks, options)) yield* lines;
}

/** Returns the whole input as a string, without its BOM. Line endings are preserved. */
export async function readText(
  blocks: AsyncIterable<Uint8Array>,
  { replacesInvalid = false }: Pick<TextOptions, "replacesInvalid"> = {},
): Promise<string> {
  const pending = new PendingBytes();
  for await (const block of blocks) {
    pending.add(block);
    if (pending.length > maxTextBytes) {
      throw new TextTooLongError(`it is too long: it has more than ${maxTextBytes} bytes`);
    }
  }
  return decodeUtf8(pending.take(pending.length), replacesInvalid, 0);
}

/** Decodes bytes as {@link readText} does. */
export function decodeText(bytes: Uint8Array): string {
  return decodeUtf8(bytes, false, 0);
}

/** Decodes whole lines. `linesBefore` is the number of lines that precede them in the input. */
function decodeUtf8(bytes: Uint8Array, replacesInvalid: boolean, linesBefore: number): string {
  const isStart = linesBefore === 0;
  if (isStart) {
    // A damaged log may begin with zeros.
    if (replacesInvalid) checkByteOrderMark(bytes);
    else checkFirstLine(bytes);
  }
  try {
    return new TextDecoder("utf-8", { fatal: !replacesInvalid, ignoreBOM: !isStart }).decode(bytes);
  } catch (error) {
    throw error instanceof TypeError ? invalidUtf8(bytes, linesBefore) : error;
  }
}

/** Replacing the invalid bytes of UTF-16 would leave no word intact. */
function checkByteOrderMark([first, second]: Uint8Array): void {
  const isLittleEndian = first === 0xff && second === 0xfe;
  const isBigEndian = first === 0xfe && second === 0xff;
  if (isLittleEndian || isBigEndian) throw new TextError("it has the byte order mark of UTF-16; save it as UTF-8");
}

/** ASCII in a wider encoding is also valid UTF-8, with zeros between its characters. The decoder would accept it. */
function checkFirstLine(bytes: Uint8Array): void {
  const end = bytes.indexOf(lineFeed);
  if (!bytes.subarray(0, end === -1 ? undefined : end).includes(0)) return;
  throw new TextError("line 1 is not UTF-8 text: it has a zero byte, as UTF-16 does; save it as UTF-8");
}

/** Returns an error that reports the position of the first invalid byte. */
function invalidUtf8(bytes: Uint8Array, linesBefore: number): TextError {
  let start = 0;
  for (let line = linesBefore + 1;; line++) {
    const end = bytes.indexOf(lineFeed, start);
    const lineBytes = bytes.subarray(start, end === -1 ? undefined : end);
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
    // Decode and re-encode the line. Valid input yields the same bytes, even if it contains U+FFFD, so the first
    // difference locates the invalid sequence.
    const encoded = new TextEncoder().encode(decoder.decode(lineBytes));
    let at = encoded.findIndex((byte, offset) => byte !== lineBytes[offset]);
    if (at === -1 && end !== -1) {
      start = end + 1;
      continue;
    }
    // The invalid sequence may start with the same bytes as the U+FFFD that replaced it. The first difference is then
    // in the middle of that character, so step back to the character's first byte.
    while (((encoded[at] ?? 0) & 0xc0) === 0x80) at--;
    const before = decoder.decode(lineBytes.subarray(0, at));
    const byte = lineBytes[at] ?? 0;
    return new TextError(
      `line ${line} is not UTF-8: the byte 0x${byte.toString(16).padStart(2, "0")} follows ${
        JSON.stringify(before.slice(-20))
      }; save it as UTF-8, or convert it, for example with "iconv -f WINDOWS-1252 -t UTF-8" for the usual Windows code page`,
    );
  }
}

/**
 * Bytes that are not decoded yet. The buffer is reused and doubles when full, so reading a line takes time linear in
 * its length.
 */
class PendingBytes {
  /** Number of bytes. */
  length = 0;
  #bytes = new Uint8Array(128 * 1024);
  /** Number of bytes at the start of the buffer that have been consumed. */
  #taken = 0;

  add(block: Uint8Array): void {
    const length = this.length + block.length;
    if (length > this.#bytes.length) {
      const larger = new Uint8Array(Math.max(length, 2 * this.#bytes.length));
      larger.set(this.#bytes.subarray(this.#taken, this.#taken + this.length));
      this.#bytes = larger;
      this.#taken = 0;
    } else if (this.#taken + length > this.#bytes.length) {
      this.#bytes.copyWithin(0, this.#taken, this.#taken + this.length);
      this.#taken = 0;
    }
    this.#bytes.set(block, this.#taken + this.length);
    this.length = length;
  }

  /** Returns the first `count` bytes. The result is valid until the next call of {@link add}. */
  peek(count: number): Uint8Array {
    return this.#bytes.subarray(this.#taken, this.#taken + count);
  }

  /** Like {@link peek}, and removes them. */
  take(count: number): Uint8Array {
    const bytes = this.peek(count);
    this.#taken += count;
    this.length -= count;
    return bytes;
  }
}
