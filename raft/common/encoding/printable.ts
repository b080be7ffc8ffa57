/**
 * Makes a message safe to print, whatever input it contains.
 *
 * @module
 */

/**
 * Escapes what could end a log line, control a terminal or reverse the text. `quote` escapes only what JSON must, and
 * cannot do more, because replicated results contain its output.
 */
export function printable(message: string): string {
  return message.replace(
    /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/**
 * Escapes what `JSON.stringify` leaves alone although a terminal obeys it: the C1 controls, of which U+009B acts like
 * `ESC [`, and the bidirectional embeddings, overrides and isolates, which reorder the rest of the line. JSON keeps its
 * meaning.
 */
export function escapeUnicodeControls(text: string): string {
  return text.replace(/[\x80-\x9f\u202a-\u202e\u2066-\u2069]/g, printable);
}
