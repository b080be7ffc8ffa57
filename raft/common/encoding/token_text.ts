/**
 * Access tokens as programs read them from files.
 *
 * @module
 */

/** The byte-order mark of UTF-8 in an HTTP header, which has one character for each byte. */
const headerBom = /^\xef\xbb\xbf/;

/** Removes a byte-order mark, a line ending and spaces from the ends of an access token. */
export function trimToken(text: string): string {
  return text.replace(headerBom, "").trim();
}

/** Returns the token in the value of an `Authorization` header, or "" if it has none. */
export function bearerToken(header: string): string {
  return trimToken(/^Bearer +(.+)$/i.exec(header)?.[1] ?? "");
}
