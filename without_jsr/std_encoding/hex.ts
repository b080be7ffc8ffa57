/** Encodes bytes, or a string's UTF-8 bytes, as lower-case hex. */
export function encodeHex(src: string | Uint8Array | ArrayBuffer): string {
  return (typeof src === "string" ? new TextEncoder().encode(src) : new Uint8Array(src)).toHex();
}

/**
 * Decodes upper-case or lower-case hex.
 *
 * @throws {RangeError} If the length is odd.
 * @throws {TypeError} For a character that is not a hex digit.
 */
export function decodeHex(src: string): Uint8Array<ArrayBuffer> {
  if (src.length % 2 === 1) {
    throw new RangeError(`Cannot decode input as hex: Length (${src.length}) must be divisible by 2`);
  }
  const [invalid] = /[^\da-f]/i.exec(src) ?? [];
  if (invalid !== undefined) throw new TypeError(`Cannot decode input as hex: Invalid character (${invalid})`);
  return Uint8Array.fromHex(src);
}
