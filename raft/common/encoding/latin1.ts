/**
 * The fastest way to turn bytes into a string with one code unit for each.
 *
 * @module
 */
import { Buffer } from "node:buffer";

const { latin1Slice } = Buffer.prototype;

/**
 * Decodes Latin-1, and so also ASCII. On Deno, checking for ASCII and then calling this function is two to six times as
 * fast as TextDecoder.
 */
export function decodeLatin1(bytes: Uint8Array, start: number, end: number): string {
  return latin1Slice.call(bytes, start, end);
}
