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
 * Returns a name with its whitespace and invisible characters marked, so that `pad` and `pad ` look different. A space
 * is shaded, and any other such character becomes its escape, such as \n, or its code, such as U+00A0.
 */
export function visibleName(name: string): (Node | string)[] {
  return name.split(/([\p{Z}\p{Cc}\p{Cf}])/u).map((part, at) => {
    if (at % 2 === 0) return part;
    if (part === " ") return html("span", { class: "space" }, part);
    const code = (part.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
    const symbol = /[\t\n\r]/.test(part) ? JSON.stringify(part).slice(1, -1) : `U+${code}`;
    return html("span", { class: "invisible" }, symbol);
  });
}

/** Returns an element that shows a key on one line, with its prefix dimmed. */
export function keyLabel(key: string, prefix: string): HTMLElement {
  const dimmed = html("span", { class: "prefix" }, ...visibleName(prefix));
  return html("span", { class: "key", title: key }, dimmed, ...visibleName(key.slice(prefix.length)));
}

/** Returns the link to the keys under a prefix, with one key open unless `key` is null. */
export function linkTo(prefix: string, key: string | null = null): string {
  return `#${new URLSearchParams({ prefix, ...(key !== null && { key }) })}`.replaceAll("%2F", "/");
}
