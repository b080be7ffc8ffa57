/// <reference lib="dom" />
/**
 * Text that several parts of the key browser show. Keys and values are always inserted as text nodes, so they are never
 * interpreted as HTML.
 *
 * @module
 */
import { html, setAttributes, setText } from "../common/elements.ts";

/** Shows a message, colored by its kind. */
export function showMessage(element: Element, text: string, kind: "" | "good" | "warning" | "bad" = ""): void {
  setText(element, text);
  setAttributes(element, { class: kind });
}

/** Returns the message of a failed request. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Returns an element that shows a key on one line, with its prefix dimmed. Control characters become their symbols,
 * such as ␊.
 */
export function keyLabel(key: string, prefix: string): HTMLElement {
  const visible = (text: string): string =>
    text.replace(/[^ -\uffff]/g, (control) => String.fromCharCode(0x2400 + control.charCodeAt(0)));
  const parts = [html("span", {}, visible(prefix)), visible(key.slice(prefix.length))];
  return html("span", { class: "key", title: key }, ...parts);
}
