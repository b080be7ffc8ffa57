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

/** Why a string that {@link hasTokenForm} rejects cannot be used. It never repeats the string, which may be a secret. */
export const notAToken = "this is no access token; a token has the form NAME.SECRET, as balsa token add prints it";

/** Whether a string could be an access token. */
export function hasTokenForm(text: string): boolean {
  return /^[\w-]{1,64}\.[\w-]{1,128}$/.test(text);
}

/** Returns a token's name, and the UTF-8 of its secret. A string without a dot may be a secret, so it has no name. */
export function splitToken(text: string): { readonly name: string; readonly secret: Uint8Array } {
  const [first = "", second] = text.split(".", 2);
  return { name: second === undefined ? "" : first, secret: new TextEncoder().encode(second ?? first) };
}

/** Returns the token in the value of an `Authorization` header, or "" if it has none. */
export function bearerToken(header: string): string {
  return trimToken(/^Bearer +(.+)$/i.exec(header)?.[1] ?? "");
}
