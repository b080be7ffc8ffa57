/**
 * Shortens strings for messages. Using `slice` alone could split a surrogate pair, and CBOR cannot encode a lone
 * surrogate.
 *
 * @module
 */

/**
 * Returns the longest prefix of `text` that has at most `maxLength` UTF-16 code units and ends on a code point boundary.
 * Lone surrogates become U+FFFD, so the result can always be encoded.
 */
export function truncate(text: string, maxLength: number): string {
  const splitsPair = (text.codePointAt(maxLength - 1) ?? 0) > 0xffff;
  return text.slice(0, Math.max(0, splitsPair ? maxLength - 1 : maxLength)).toWellFormed();
}

/**
 * Returns the message of a thrown value, shortened by {@link truncate}, or undefined if the value cannot be converted to a
 * string. Never throws, although user code can throw any value.
 */
export function truncatedMessageOf(error: unknown, maxLength: number): string | undefined {
  try {
    return truncate(String(error instanceof Error ? error.message : error), maxLength);
  } catch {
    return undefined;
  }
}

const maxQuotedLength = 100;

/** Quotes a caller's input for a message. Long input is shortened, and followed by its length. */
export function quote(input: unknown): string {
  const text = String(input);
  if (text.length <= maxQuotedLength) return JSON.stringify(text);
  return `${JSON.stringify(`${truncate(text, maxQuotedLength)}…`)} (${text.length} characters)`;
}
