/**
 * Decodes base64. Padding is optional and its length is not checked.
 *
 * @throws {RangeError} If the length of the input is impossible for base64.
 * @throws {TypeError} For a character outside the alphabet, including whitespace.
 */
export function decodeBase64(b64: string): Uint8Array<ArrayBuffer> {
  const digits = b64.slice(0, b64.length - (b64.endsWith("==") ? 2 : b64.endsWith("=") ? 1 : 0));
  if (digits.length % 4 === 1) {
    throw new RangeError(`Cannot decode input as base64: Length (${digits.length}) is invalid`);
  }
  const [invalid] = /[^A-Za-z\d+/]/.exec(digits) ?? [];
  if (invalid !== undefined) throw new TypeError(`Cannot decode input as base64: Invalid character (${invalid})`);
  return Uint8Array.fromBase64(digits);
}
