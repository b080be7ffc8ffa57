/**
 * Keeps keys out of messages. Operators put a key where the path of its file belongs, as other programs expect, and the
 * message about that mistake ends up in a log.
 *
 * @module
 */

/** The minimum length of a node key. A private key is longer in every encoding. */
export const minKeyLength = 32;

/** No encoding of a key ends like this. */
const fileExtension = /\.(?:cer|cert|crt|der|key|pem|txt)$/i;

/** A stretch of hexadecimal or base64 that is long enough for a key, or a PEM block with or without its end. */
const encodedKey = new RegExp(`-----BEGIN[^]*?(?:-----END[A-Z0-9 ]*-----|$)|[\\w+/=-]{${minKeyLength},}`, "g");

/** Whether a path that could not be read may be a key instead, and so must not be shown. */
export function mayBeKey(path: string): boolean {
  return path.length >= minKeyLength && (path.includes("\n") || !fileExtension.test(path));
}

/** Returns why a file could not be read, such as "EACCES". The system's own message would contain the path. */
export function codeOfReadError(error: unknown): string {
  const { code, name } = Object(error);
  return String(code ?? name);
}

/** Replaces whatever looks like a key in a message that quotes input which could not be parsed. */
export function withoutKeys(message: string): string {
  return message.replace(encodedKey, "…");
}
