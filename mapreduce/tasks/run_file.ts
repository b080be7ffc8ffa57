/**
 * A run is a file of keys in ascending order (by UTF-16 code units, as JavaScript compares them), each with a list of
 * values. A key together with its list is called a group. If a key has many values, the values are split over several
 * consecutive groups. Consecutive equal values are run-length encoded, because many jobs emit "1" for each key.
 *
 * ```text
 * run     = block*, end
 * block   = length u32, checksum u32, payload      all numbers little-endian; length of the payload in bytes, > 0
 * payload = count u32, number u32 × count, text    text in UTF-8, the rest of the payload
 *           numbers, for each group: length of the key, number of values,
 *                                    for each value: its length and its repeat count
 *           text: key and values of each group, one after the other
 * end     = 0 u32, number of blocks u32
 * ```
 *
 * A block is decoded as one string and then split, which is several times as fast as decoding each key and value
 * separately. The checksum (CRC-32) covers the payload. The end marker shows that the file is complete.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { JobError, MissingRunError } from "../errors.ts";
import { blockCharacters, maxBlockBytes, maxPairCharacters } from "../limits.ts";
import { writeUtf8 } from "../../raft/common/encoding/utf8.ts";

/**
 * Approximate limit on how many numbers (lengths and counts) a block holds. Without this limit, a block of very short
 * values could collect a huge list of numbers before it reaches `blockCharacters`.
 */
const blockNumbers = 16 * 1024;

/** One or more values of a key. */
export interface Group {
  /** The key. */
  readonly key: string;
  /** The values, in their order. */
  readonly values: readonly string[];
  /** The repeat count of each value, which is at least 1. */
  readonly times: readonly number[];
}

/** Yields all values of a group. */
export function* eachValue({ values, times }: Group): Generator<string> {
  for (const [position, value] of values.entries()) {
    for (let left = times[position] ?? 0; left > 0; left--) yield value;
  }
}

/**
 * Writes a run. All I/O is synchronous: the files are small or in the page cache, so asynchronous I/O would only add
 * overhead.
 */
export class RunWriter {
  readonly #file: Deno.FsFile;
  readonly #payload = new ByteBuffer();
  #numbers: number[] = [];
  #strings: string[] = [];
  #characters = 0;
  #blocks = 0;

  /** Creates the file, or truncates it. */
  constructor(path: string) {
    this.#file = Deno.openSync(path, { write: true, create: true, truncate: true });
  }

  /** Adds values of a key. Keys must be added in ascending order. */
  add({ key, values, times }: Group): void {
    for (let start = 0; start < values.length;) start = this.#addSome(key, values, times, start);
  }

  /** Completes the file. */
  finish(): void {
    this.#flush();
    this.#writeHeader(0, this.#blocks);
    this.#file.close();
  }

  /** Closes the file without completing it; harmless after {@link finish}. */
  [Symbol.dispose](): void {
    try {
      this.#file.close();
    } catch (error) {
      if (!(error instanceof Deno.errors.BadResource)) throw error;
    }
  }

  #addSome(key: string, values: readonly string[], times: readonly number[], start: number): number {
    const countPosition = this.#numbers.push(key.length, 0) - 1;
    this.#strings.push(key);
    this.#characters += key.length;
    let position = start;
    while (position < values.length) {
      const value = values[position] ?? "";
      if (key.length + value.length > maxPairCharacters) {
        throw new JobError(
          `Cannot store a pair of ${key.length + value.length} characters: the limit is ${maxPairCharacters}`,
        );
      }
      this.#numbers.push(value.length, times[position] ?? 1);
      this.#strings.push(value);
      this.#characters += value.length;
      position++;
      if (this.#characters >= blockCharacters || this.#numbers.length >= blockNumbers) break;
    }
    this.#numbers[countPosition] = position - start;
    if (this.#characters >= blockCharacters || this.#numbers.length >= blockNumbers) this.#flush();
    return position;
  }

  #flush(): void {
    const count = this.#numbers.length;
    if (count === 0) return;
    const text = this.#strings.join("");
    if (!text.isWellFormed()) {
      throw new JobError("Cannot store a key or value that is not valid Unicode: it contains half a surrogate pair");
    }
    const head = 4 + 4 * count;
    const payload = this.#payload.take(head + 3 * text.length);
    // Little-endian, like all processors that Deno supports.
    const numbers = new Uint32Array(payload.buffer, 0, 1 + count);
    numbers[0] = count;
    numbers.set(this.#numbers, 1);
    const written = writeUtf8(text, payload.subarray(head));
    const bytes = payload.subarray(0, head + written);
    this.#writeHeader(bytes.length, crc32(bytes));
    this.#writeAll(bytes);
    this.#blocks++;
    this.#numbers = [];
    this.#strings = [];
    this.#characters = 0;
  }

  #writeHeader(length: number, second: number): void {
    const header = new DataView(new ArrayBuffer(8));
    header.setUint32(0, length, true);
    header.setUint32(4, second, true);
    this.#writeAll(new Uint8Array(header.buffer));
  }

  #writeAll(bytes: Uint8Array): void {
    for (let rest = bytes; rest.length > 0;) rest = rest.subarray(this.#file.writeSync(rest));
  }
}

/** Reads a run, one block at a time. Throws {@link MissingRunError} if the file is missing or damaged. */
export class RunReader implements Disposable {
  /** The current group. */
  group: Group = { key: "", values: [], times: [] };
  readonly #path: string;
  readonly #file: Deno.FsFile;
  readonly #decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  readonly #payload = new ByteBuffer();
  /** The numbers of the current block. The array is a view of the payload buffer, not a copy. */
  #numbers: Uint32Array<ArrayBuffer> = new Uint32Array();
  #nextNumber = 0;
  #text = "";
  #nextCharacter = 0;
  #blocks = 0;
  #isOpen = true;

  /** Opens the file. {@link advance} moves to the first group. */
  constructor(path: string) {
    this.#path = path;
    try {
      this.#file = Deno.openSync(path, { read: true });
    } catch (error) {
      throw new MissingRunError(path, error instanceof Error ? error.message : String(error));
    }
  }

  /** Moves to the next group; returns false at the end. */
  advance(): boolean {
    if (this.#nextNumber === this.#numbers.length && !this.#readBlock()) return false;
    const key = this.#nextText();
    const values: string[] = [];
    const times: number[] = [];
    for (let left = this.#number(); left > 0; left--) {
      values.push(this.#nextText());
      times.push(this.#number());
    }
    this.group = { key, values, times };
    return true;
  }

  /** Closes the file. */
  [Symbol.dispose](): void {
    if (this.#isOpen) this.#file.close();
    this.#isOpen = false;
  }

  #number(): number {
    const number = this.#numbers[this.#nextNumber++];
    return number ?? this.#damaged("a block ends too early");
  }

  #nextText(): string {
    const start = this.#nextCharacter;
    this.#nextCharacter = start + this.#number();
    if (this.#nextCharacter > this.#text.length) return this.#damaged("a block's text ends too early");
    return this.#text.slice(start, this.#nextCharacter);
  }

  #readBlock(): boolean {
    const header = new DataView(this.#read(new Uint8Array(8)).buffer);
    const length = header.getUint32(0, true);
    const second = header.getUint32(4, true);
    if (length === 0) {
      if (second !== this.#blocks) return this.#damaged(`it should have ${second} blocks and has ${this.#blocks}`);
      return false;
    }
    if (length < 8 || length > maxBlockBytes) return this.#damaged(`a block has ${length} bytes`);
    const payload = this.#read(this.#payload.take(length));
    if (crc32(payload) !== second) return this.#damaged(`block ${this.#blocks} does not match its checksum`);
    const count = new DataView(payload.buffer).getUint32(0, true);
    const head = 4 + 4 * count;
    if (head > length) return this.#damaged("a block is too short for its lengths and counts");
    this.#numbers = new Uint32Array(payload.buffer, 4, count);
    this.#text = this.#decoder.decode(payload.subarray(head));
    this.#nextNumber = 0;
    this.#nextCharacter = 0;
    this.#blocks++;
    return true;
  }

  /** Fills `bytes` from the file and returns it. */
  #read(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
    for (let filled = 0; filled < bytes.length;) {
      const count = this.#file.readSync(bytes.subarray(filled));
      if (count === null || count === 0) return this.#damaged("it ends too early");
      filled += count;
    }
    return bytes;
  }

  #damaged(problem: string): never {
    throw new MissingRunError(this.#path, problem);
  }
}

/**
 * Maximum size of a buffer that is kept for reuse. Without this limit, the buffer for a single huge pair would occupy
 * memory until the task ends.
 */
const maxKeptBytes = 1024 * 1024;
/**
 * Allocation granularity. Buffer sizes are rounded up to a multiple of this, so that the buffer is not reallocated
 * whenever a block is slightly longer than the previous ones.
 */
const stepBytes = 32 * 1024;

/**
 * A reusable buffer for one block at a time. Typed arrays live outside the heap, and V8 is slow to free them. If each
 * block got a new array, about a hundred unused arrays would be waiting for garbage collection in each worker.
 */
export class ByteBuffer {
  #bytes: Uint8Array<ArrayBuffer> = new Uint8Array();

  /**
   * Returns `length` bytes with arbitrary content. The bytes returned by the previous call must no longer be in use.
   */
  take(length: number): Uint8Array<ArrayBuffer> {
    if (length > this.#bytes.length) {
      if (length > maxKeptBytes) return new Uint8Array(length);
      this.#bytes = new Uint8Array(stepBytes * Math.ceil(length / stepBytes));
    }
    return this.#bytes.subarray(0, length);
  }
}
