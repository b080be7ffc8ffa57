/// <reference lib="dom" />
/**
 * Text that several parts of the key browser show. Keys and values are always inserted as text nodes, so they are never
 * interpreted as HTML.
 *
 * @module
 */
import { html, setAttributes, setText } from "../common/elements.ts";

/** Maximum number of characters of the prefix that a key's label repeats. */
const maxDimmed = 12;

/** Shows a message, colored by its kind. */
export function showMessage(element: Element, text: string, kind: "" | "good" | "warning" | "bad" = ""): void {
  setText(element, text);
  setAttributes(element, { class: kind });
}

/**
 * Returns a name with its whitespace and invisible characters marked, so that `pad` and `pad ` look different. A space
 * is shaded, and any other such character becomes its escape, such as \n, or its code, such as U+00A0.
 */
export function visibleName(name: string, marked = /([\p{Z}\p{Cc}\p{Cf}])/u): (Node | string)[] {
  return name.split(marked).map((part, at) => {
    if (at % 2 === 0) return part;
    if (part === " ") return html("span", { class: "space" }, part);
    const code = (part.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
    const symbol = /[\t\n\r]/.test(part) ? JSON.stringify(part).slice(1, -1) : `U+${code}`;
    return html("span", { class: "invisible" }, symbol);
  });
}

/**
 * Returns an element that shows a key without the folders of its prefix. Of the rest of the prefix it shows only the
 * end, dimmed. A key that is the prefix keeps its last folder, so that its label is not empty.
 */
export function keyLabel(key: string, prefix: string): HTMLElement {
  const rest = [...prefix.slice(key.slice(0, -1).lastIndexOf("/", prefix.length - 1) + 1)];
  const end = (rest.length > maxDimmed ? "…" : "") + rest.slice(-maxDimmed).join("");
  const dimmed = html("span", { class: "prefix" }, ...visibleName(end));
  return html("span", { class: "key", title: key }, dimmed, ...visibleName(key.slice(prefix.length)));
}

/** Which records a table shows. */
export interface Search {
  /** The name of an index, or "" for the ids. */
  readonly by: string;
  /** What the user has typed for its first fields. With none, the table has all records. */
  readonly values: readonly string[];
}

export const allRecords: Search = { by: "", values: [] };

/**
 * Returns the link to a page of the keys under a prefix, with one key open unless `key` is null. With a search, the
 * prefix is that of a collection's records, which are shown as a table.
 */
export function linkTo(prefix: string, key: string | null = null, page = 1, search: Search | null = null): string {
  const place = new URLSearchParams({ prefix, ...(page > 1 && { page: String(page) }) });
  if (search !== null) place.append("table", search.by);
  for (const value of search?.values ?? []) place.append("is", value);
  if (key !== null) place.append("key", key);
  return `#${place}`.replaceAll("%2F", "/");
}

/** Gives an element these children, and leaves those that stay untouched: the focus or a click may be on one. */
export function setChildren(parent: Element, children: readonly Element[]): void {
  for (const child of [...parent.children]) if (!children.includes(child)) child.remove();
  for (const [at, child] of children.entries()) {
    if (parent.children[at] !== child) parent.insertBefore(child, parent.children[at] ?? null);
  }
}
