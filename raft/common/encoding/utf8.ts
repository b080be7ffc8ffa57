/**
 * The one place that writes text into an existing buffer.
 *
 * @module
 */

const encoder = new TextEncoder();

/**
 * Writes all of `text` as UTF-8 at the start of `target`, and returns the number of bytes. Throws a `RangeError` if it
 * does not fit. Three bytes per code unit always suffice.
 */
export function writeUtf8(text: string, target: Uint8Array): number {
  const { read, written } = encoder.encodeInto(text, target);
  if (read === text.length) return written;
  // Since 25.4, Node can stop early although the text fits (nodejs/node#65994).
  const whole = encoder.encode(text);
  if (whole.length > target.length) {
    throw new RangeError(`Cannot write ${whole.length} bytes of text into ${target.length} bytes; report this bug`);
  }
  target.set(whole);
  return whole.length;
}
