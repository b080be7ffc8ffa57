/**
 * Decodes user-supplied text from files and streams, in the forms that editors, spreadsheets and other systems produce:
 *
 * - UTF-8 is accepted with or without a byte order mark (BOM). Invalid bytes cause an error that gives their position.
 *   Without this check, the non-ASCII characters of a file in a Windows code page would become U+FFFD, and two
 *   different keys in the file could become equal.
 * - UTF-16 is detected by its BOM or by the zero bytes in its first characters (RFC 4627, section 3).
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
  /**
   * Called for each chunk that contains invalid bytes. Those bytes are then decoded as U+FFFD. Without this callback,
   * invalid bytes are an error.
   */
  readonly onInvalid?: (() => void) | undefined;
  /** The number of lines that precede the input in its file. If there are any, the input is UTF-8 without a BOM. */
  readonly linesBefore?: number;
  /** Called with each block, as UTF-8, before it is buffered. It may throw to refuse the input. */
  readonly onBlock?: (block: Uint8Array) => void;
}

/** Thrown when the input cannot be decoded. The message gives the position and says what to do. */
export class TextError extends Error {
  /** Shown by `String(error)`. */
  override readonly name = "TextError";
}

const lineFeed = 10;

/**
 * Yields the lines of the input in batches. `blocks` are the chunks of the input; their producer may reuse a block's
 * buffer once the next block is requested.
 */
export async function* readLines(
  blocks: AsyncIterable<Uint8Array>,
  { maxLineBytes = maxTextBytes, keepsCr = false, onInvalid, linesBefore = 0, onBlock }: TextOptions = {},
): AsyncGenerator<readonly string[]> {
  const pending = new PendingBytes();
  let count = linesBefore;
  const checkLength = (bytes: number, index: number): void => {
    if (bytes <= maxLineBytes) return;
    throw new TextError(`line ${index + 1} is too long: it has more than ${maxLineBytes} bytes`);
  };
  const take = (length: number, isEnd = false): string[] => {
    const text = decodeUtf8(pending.take(length), onInvalid, count);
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
  for await (const block of linesBefore > 0 ? blocks : utf8Blocks(blocks, onInvalid)) {
    onBlock?.(block);
    const first = block.indexOf(lineFeed);
    const last = block.lastIndexOf(lineFeed);
    checkLength(pending.length + (first === -1 ? block.length : first), count);
    const complete = pending.length + last + 1;
    pending.add(block);
    if (last !== -1) yield take(complete);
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
  { onInvalid }: Pick<TextOptions, "onInvalid"> = {},
): Promise<string> {
  const pending = new PendingBytes();
  for await (const block of utf8Blocks(blocks, onInvalid)) {
    pending.add(block);
    if (pending.length > maxTextBytes) throw new TextError(`it is too long: it has more than ${maxTextBytes} bytes`);
  }
  return decodeUtf8(pending.take(pending.length), onInvalid, 0);
}

/** Decodes bytes as {@link readText} does. */
export function decodeText(bytes: Uint8Array): string {
  const { encoding, bomLength } = encodingOf(bytes);
  const rest = bytes.subarray(bomLength);
  return encoding === "utf-8"
    ? decodeUtf8(rest, undefined, 0)
    : decodeUtf16(new TextDecoder(encoding, utf16Options), rest);
}

/** Whether an input with these first bytes is read as UTF-8. Throws {@link TextError} for UTF-32. */
export function startsAsUtf8(head: Uint8Array): boolean {
  return encodingOf(head).encoding === "utf-8";
}

/** The encoding detected from the first bytes of the input. */
interface Encoding {
  readonly encoding: "utf-8" | "utf-16le" | "utf-16be";
  readonly bomLength: number;
}

function encodingOf([a, b, c, d]: Uint8Array): Encoding {
  if (a === 0xef && b === 0xbb && c === 0xbf) return { encoding: "utf-8", bomLength: 3 };
  if ((a === 0xff && b === 0xfe && c === 0 && d === 0) || (a === 0 && b === 0 && c === 0xfe && d === 0xff)) {
    throw new TextError("it is UTF-32; save it as UTF-8");
  }
  if (a === 0xff && b === 0xfe) return { encoding: "utf-16le", bomLength: 2 };
  if (a === 0xfe && b === 0xff) return { encoding: "utf-16be", bomLength: 2 };
  // Without a BOM, UTF-16 is recognized if the first two characters are below U+0100.
  if (a && b === 0 && c && d === 0) return { encoding: "utf-16le", bomLength: 0 };
  if (a === 0 && b && c === 0 && d) return { encoding: "utf-16be", bomLength: 0 };
  return { encoding: "utf-8", bomLength: 0 };
}

/** Number of bytes needed to detect the encoding. */
const headBytes = 4;

/**
 * Whether more bytes are needed to detect the encoding. A complete line of UTF-8 is enough even if it is shorter than
 * `headBytes`: the line may be a command, and its sender may wait for the reply before sending more.
 */
function isTooShort(head: Uint8Array): boolean {
  return head.length < headBytes && (!head.includes(lineFeed) || (head[0] ?? 0) >= 0xef || head.includes(0));
}

/** Yields the blocks of the input as UTF-8, without the BOM. */
async function* utf8Blocks(
  blocks: AsyncIterable<Uint8Array>,
  onInvalid: TextOptions["onInvalid"],
): AsyncGenerator<Uint8Array> {
  let head: Uint8Array | null = new Uint8Array();
  let decoder: TextDecoder | null = null;
  const encoder = new TextEncoder();
  const convert = (bytes: Uint8Array): Uint8Array =>
    decoder === null ? bytes : encoder.encode(decodeUtf16(decoder, bytes, true));
  const begin = (bytes: Uint8Array): Uint8Array => {
    const { encoding, bomLength } = encodingOf(bytes);
    head = null;
    if (encoding !== "utf-8") decoder = new TextDecoder(encoding, { ...utf16Options, fatal: onInvalid === undefined });
    return convert(bytes.subarray(bomLength));
  };
  for await (const block of blocks) {
    if (head === null) {
      yield convert(block);
      continue;
    }
    const first: Uint8Array = head.length === 0 ? block : new Uint8Array([...head, ...block]);
    if (isTooShort(first)) head = first.slice();
    else yield begin(first);
  }
  if (head !== null && head.length > 0) yield begin(head);
  if (decoder !== null) yield encoder.encode(decodeUtf16(decoder, new Uint8Array()));
}

const utf16Options = { fatal: true, ignoreBOM: true } as const;

function decodeUtf16(decoder: TextDecoder, bytes: Uint8Array, stream = false): string {
  try {
    return decoder.decode(bytes, { stream });
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw new TextError("it is UTF-16, but has a lone surrogate or is cut short; save it as UTF-8");
  }
}

/** Decodes UTF-8. `linesBefore` is used only to compute the line number in an error message. */
function decodeUtf8(bytes: Uint8Array, onInvalid: TextOptions["onInvalid"], linesBefore: number): string {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    if (onInvalid === undefined) throw invalidUtf8(bytes, linesBefore);
    onInvalid();
    return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  }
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

  /** Removes and returns the first `count` bytes. The result is valid until the next call of {@link add}. */
  take(count: number): Uint8Array {
    const bytes = this.#bytes.subarray(this.#taken, this.#taken + count);
    this.#taken += count;
    this.length -= count;
    return bytes;
  }
}
