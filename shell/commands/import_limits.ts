/**
 * Refuses an endless line or an unclosed quote while it is read, before it fills the memory.
 *
 * A limit on lines would not do: etcd and Consul export a whole store as one line of JSON.
 *
 * @module
 */
import { maxKeyBytes, maxValueBytes } from "../../kv/internal.ts";
import { CommandFailed } from "../common/failure.ts";

/** A row has a key, a value, and the empty cells that spreadsheets add. */
const maxRowBytes = maxKeyBytes + maxValueBytes + 64 * 1024;

/** JSON spells a byte with up to six characters, as in `\u0000`. */
const maxJsonStringBytes = 6 * maxValueBytes;

const lineFeed = 0x0a;
const carriageReturn = 0x0d;
const space = 0x20;
const quote = 0x22;
const backslash = 0x5c;
const lastAscii = 0x7f;

/** Checks the consecutive blocks of a file in UTF-8. */
export class ImportLimits {
  /** Null until the first visible character. */
  #isJson: boolean | null = null;
  #line = 1;
  /** The first line and the size of the current run: a row of CSV, or JSON up to the next quote or line feed. */
  #runLine = 1;
  #runBytes = 0;
  #isQuoted = false;
  #isEscaped = false;

  /** Throws {@link CommandFailed} once a run is too long for any value. */
  check(block: Uint8Array): void {
    if (this.#isJson === null) {
      const first = block.find((byte) => byte > space && byte <= lastAscii);
      if (first !== undefined) this.#isJson = "[{".includes(String.fromCharCode(first));
    }
    for (let at = 0; at < block.length; at++) {
      const byte = block[at] ?? 0;
      if (byte === lineFeed) this.#line++;
      if (this.#isJson) this.#addJson(byte);
      else this.#addCsv(byte);
    }
    if (this.#runBytes <= (this.#isJson ? maxJsonStringBytes : maxRowBytes)) return;
    const problem = this.#isQuoted ? "a quote that is opened there is not closed" : "its value does not end";
    throw new CommandFailed(
      `Cannot import line ${this.#runLine}: ${problem} within the ${maxValueBytes} bytes that a value may have; ` +
        "check its quotes and line breaks, or split the value",
    );
  }

  #addJson(byte: number): void {
    const isDelimiter = byte === quote && !this.#isEscaped;
    this.#isEscaped = byte === backslash && !this.#isEscaped;
    if (isDelimiter || byte === lineFeed) this.#startRun();
    else this.#runBytes++;
  }

  #addCsv(byte: number): void {
    if (byte === quote) {
      this.#isQuoted = !this.#isQuoted;
      // A doubled quote is one byte of the value.
      if (this.#isQuoted) return;
    }
    const isLineEnd = byte === lineFeed || byte === carriageReturn;
    if (isLineEnd && !this.#isQuoted) this.#startRun();
    else this.#runBytes++;
  }

  #startRun(): void {
    this.#runLine = this.#line;
    this.#runBytes = 0;
  }
}
