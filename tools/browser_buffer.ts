/**
 * The browser's stand-in for the parts of `node:buffer` that Balsa uses.
 *
 * @module
 */

/** The encodings that Balsa passes to `Buffer`. */
type Encoding = "latin1" | "hex";

/** The methods of a `Buffer` that Balsa uses. */
class Bytes extends Uint8Array {
  latin1Slice(start: number, end: number): string {
    let text = "";
    for (let at = start; at < end; at++) text += String.fromCharCode(this[at] ?? 0);
    return text;
  }

  utf8Write(text: string, start: number): number {
    const bytes = bytesOf(text);
    this.set(bytes, start);
    return bytes.length;
  }

  override toString(encoding?: Encoding, start = 0, end = this.length): string {
    if (encoding === "latin1") return this.latin1Slice(start, end);
    if (encoding === undefined) return new TextDecoder().decode(this.subarray(start, end));
    return Array.from(this.subarray(start, end), (byte) => byte.toString(16).padStart(2, "0")).join("");
  }

  /** Whether these bytes contain a byte, or a string in UTF-8. */
  override includes(part: number | string): boolean {
    if (typeof part === "number") return super.includes(part);
    return this.toString("latin1").includes(from(part).toString("latin1"));
  }
}

function bytesOf(text: string, encoding?: Encoding): ArrayLike<number> {
  if (encoding === "latin1") return Array.from(text, (character) => character.charCodeAt(0));
  if (encoding === "hex") return (text.match(/../g) ?? []).map((digits) => parseInt(digits, 16));
  return new TextEncoder().encode(text);
}

function from(source: string | ArrayBuffer | ArrayLike<number>, option?: Encoding | number, length?: number): Bytes {
  if (source instanceof ArrayBuffer) return new Bytes(source, Number(option ?? 0), length);
  return new Bytes(
    typeof source === "string" ? bytesOf(source, typeof option === "string" ? option : undefined) : source,
  );
}

function allocUnsafeSlow(length: number): Bytes {
  return new Bytes(length);
}

function byteLength(text: string): number {
  return bytesOf(text).length;
}

function compare(left: Uint8Array, right: Uint8Array): number {
  const at = left.findIndex((byte, at) => byte !== right[at]);
  if (at === -1) return Math.sign(left.length - right.length);
  return Math.sign((left[at] ?? 0) - (right[at] ?? -1));
}

function concat(chunks: readonly Uint8Array[]): Bytes {
  const bytes = new Bytes(chunks.reduce((length, chunk) => length + chunk.length, 0));
  let start = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, start);
    start += chunk.length;
  }
  return bytes;
}

/** Stands in for `Buffer`. */
export const Buffer = { prototype: Bytes.prototype, from, allocUnsafeSlow, byteLength, compare, concat };

/** Whether no byte has its highest bit set. */
export function isAscii(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte < 0x80);
}

/** Returns whether the bytes are valid UTF-8. */
export function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}
