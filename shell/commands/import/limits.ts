/**
 * Refuses an endless line while it is read, before it fills the memory.
 *
 * A limit on lines would not do: etcd and Consul export a whole store as one line of JSON.
 *
 * @module
 */
import { maxKeyBytes, maxValueBytes } from "../../../kv/internal.ts";
import { lineError } from "./entries.ts";

/** JSON spells a byte with up to six characters, as in `\u0000`. */
const maxRunBytes = 6 * (maxKeyBytes + maxValueBytes);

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
  /** The bytes since the last line ending, or in JSON since the last quote. */
  #runBytes = 0;
  #lastByte = 0;

  /** Throws once a run is too long for any value. `line` is the number of the line on which the block starts. */
  check(block: Uint8Array, line: number): void {
    if (this.#isJson === null) {
      const first = block.find((byte) => byte > space && byte <= lastAscii);
      if (first !== undefined) this.#isJson = "[{".includes(String.fromCharCode(first));
    }
    const end = block.findLastIndex((byte, at) => {
      if (byte !== quote) return byte === lineFeed || byte === carriageReturn;
      return this.#isJson && (block[at - 1] ?? this.#lastByte) !== backslash;
    });
    this.#runBytes = end === -1 ? this.#runBytes + block.length : block.length - end - 1;
    this.#lastByte = block[block.length - 1] ?? this.#lastByte;
    if (this.#runBytes <= maxRunBytes) return;
    throw lineError(
      line,
      `its value does not end within the ${maxValueBytes} bytes that a value may have; ` +
        "check its quotes and line breaks, or split the value",
    );
  }
}
