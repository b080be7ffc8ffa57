/**
 * A hash of all events of a simulation. Two different runs are very unlikely to have the same hash. The trace can also
 * record the events as lines of text.
 *
 * @module
 */
import { checks } from "./checks.ts";

const maxLines = 100_000;

/** A hash of all events, and optionally a readable record. */
export class Trace {
  #low = 0x9e3779b9;
  #high = 0x85ebca6b;
  readonly #lines: string[] | null;
  readonly #float = new Float64Array(1);
  readonly #words = new Uint32Array(this.#float.buffer);

  /** Creates an empty trace. If `record` is true, the trace keeps at least the last 100,000 lines. */
  constructor(options: { readonly record?: boolean } = {}) {
    checks.trace.assert("new Trace()", options);
    this.#lines = options.record === true ? [] : null;
  }

  /** Whether lines are recorded. Check this first to avoid formatting a line that would be discarded. */
  get recording(): boolean {
    return this.#lines !== null;
  }

  /** The recorded lines, oldest first. */
  get lines(): readonly string[] {
    return this.#lines ?? [];
  }

  /** The current hash, as 16 hexadecimal digits. */
  get hash(): string {
    return hexadecimal(this.#high) + hexadecimal(this.#low);
  }

  /** Records a line, if recording is enabled. */
  line(timeMs: number, text: string): void {
    if (this.#lines === null) return;
    this.#lines.push(`${timeMs.toFixed(3).padStart(12)} ${text}`);
    // Dropping half of the lines at once keeps the amortized cost per line constant.
    if (this.#lines.length > 2 * maxLines) this.#lines.splice(0, this.#lines.length - maxLines);
  }

  /** Adds a 32-bit number to the hash. */
  mix(value: number): void {
    const low = Math.imul(this.#low ^ value, 0x9e3779b1);
    const high = Math.imul(this.#high ^ (low >>> 15), 0x85ebca77);
    this.#low = low ^ (high >>> 13);
    this.#high = high ^ (low << 11);
  }

  /** Adds the bits of a floating-point number to the hash. */
  mixTime(value: number): void {
    this.#float[0] = value;
    this.mix(this.#words[0] ?? 0);
    this.mix(this.#words[1] ?? 0);
  }

  /** Adds a string to the hash. */
  mixText(text: string): void {
    this.mix(text.length);
    for (let position = 0; position < text.length; position++) this.mix(text.charCodeAt(position));
  }

  /**
   * Adds the bytes and their length to the hash. If there are more than 512 bytes, only the first 256 and the last 256
   * are hashed.
   */
  mixBytes(bytes: Uint8Array): void {
    const length = bytes.length;
    let hash = length;
    if (length <= 512) {
      for (let offset = 0; offset < length; offset++) hash = Math.imul(hash ^ (bytes[offset] ?? 0), 0x01000193);
    } else {
      for (let offset = 0; offset < 256; offset++) hash = Math.imul(hash ^ (bytes[offset] ?? 0), 0x01000193);
      for (let offset = length - 256; offset < length; offset++) {
        hash = Math.imul(hash ^ (bytes[offset] ?? 0), 0x01000193);
      }
    }
    this.mix(hash);
    this.mix(length);
  }
}

function hexadecimal(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
