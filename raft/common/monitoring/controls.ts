/**
 * Keeps users' text from controlling a terminal.
 *
 * @module
 */

/**
 * Escapes the C1 controls, which `JSON.stringify` leaves alone although a terminal obeys them: U+009B acts like
 * `ESC [`. JSON keeps its meaning.
 */
export function escapeC1(text: string): string {
  return text.replace(/[\x80-\x9f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}
