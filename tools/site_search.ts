/**
 * Builds the site's search index, which `web/search.ts` uses in the browser.
 *
 * @module
 */
import MiniSearch from "npm:minisearch@7.3.1";
import { HTMLElement, parse } from "npm:node-html-parser@9.1.4";
import { indexOptions, indexVariable, type Passage } from "../web/search_index.ts";
import type { Content } from "./site_markdown.ts";

/** Splits the guide at `address` into one passage for each heading. */
export function passagesOf(address: string, { title, html }: Content): Passage[] {
  const passages: { id: string; heading: string; text: string }[] = [];
  // Without this option, the parser would take the markup inside `<pre>` for text.
  for (const node of parse(html, { blockTextElements: {} }).childNodes) {
    const current = passages.at(-1);
    if (node instanceof HTMLElement && /^H\d$/.test(node.tagName)) {
      passages.push({ id: `${address}#${node.id}`, heading: node.text, text: "" });
    } else if (current !== undefined) current.text += node.text;
  }
  return passages.map((passage) => ({ ...passage, page: title, text: passage.text.replace(/\s+/g, " ").trim() }));
}

/** Returns the script that defines the index of these passages. */
export function indexScript(passages: readonly Passage[]): string {
  const index = new MiniSearch<Passage>(indexOptions);
  index.addAll(passages);
  // Escape everything but ASCII, because a host may declare any character set for a script.
  const literal = JSON.stringify(JSON.stringify(index))
    .replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return `globalThis.${indexVariable} = ${literal};\n`;
}
