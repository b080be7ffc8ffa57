/**
 * The one place that writes text into an existing buffer.
 *
 * @module
 */
import { Buffer } from "node:buffer";

const maxCharacterBytes = 4;

/**
 * Writes all of `text` as UTF-8 at the start of `target`, and returns the number of bytes. Throws a `RangeError` if it
 * does not fit. Three bytes per code unit always suffice.
 *
 * Since Node 25.4, `TextEncoder.encodeInto` can stop early although the text fits (nodejs/node#65994). `utf8Write` does
 * not: `utf8_test.ts` checks that, on Node and Bun too.
 */
export function writeUtf8(text: string, target: Uint8Array): number {
  const written: number = Buffer.prototype.utf8Write.call(target, text, 0, target.length);
  const mayBeCut = target.length - written < maxCharacterBytes;
  if (mayBeCut && written < Buffer.byteLength(text)) {
    throw new RangeError(
      `Cannot write ${Buffer.byteLength(text)} bytes of text into ${target.length} bytes; report this bug`,
    );
  }
  return written;
}
