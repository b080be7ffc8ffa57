/**
 * The fastest ways to turn bytes into a string with one code unit for each.
 *
 * @module
 */
import { Buffer } from "node:buffer";

/** Deno before 2.9 implements `latin1Slice` in JavaScript, 40 times as slow as `utf8Slice`. */
const hasSlowLatin1 = /^2\.[0-8]\./.test(globalThis.Deno?.version.deno ?? "");
const { latin1Slice, utf8Slice } = Buffer.prototype;

/**
 * Decodes ASCII, which is a subset of both Latin-1 and UTF-8. On Deno, checking for ASCII and then calling this function
 * is two to six times as fast as TextDecoder.
 */
export function decodeAscii(bytes: Uint8Array, start: number, end: number): string {
  return (hasSlowLatin1 ? utf8Slice : latin1Slice).call(bytes, start, end);
}

/** Many more arguments in one call would overflow the stack. */
const maxArguments = 32 * 1024;

/** Decodes Latin-1. */
export function decodeLatin1(bytes: Uint8Array, start: number, end: number): string {
  if (hasSlowLatin1 && end - start <= maxArguments) {
    return Reflect.apply(String.fromCharCode, null, bytes.subarray(start, end));
  }
  return latin1Slice.call(bytes, start, end);
}
