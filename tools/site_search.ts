/**
 * Builds the site's search index, which `web/search.ts` uses in the browser.
 *
 * @module
 */
import MiniSearch from "npm:minisearch@7.3.1";
import { HTMLElement, parse } from "npm:node-html-parser@9.1.5";
import { indexOptions, indexVariable, type Passage } from "../web/search_index.ts";
import type { Content, Link } from "./site_markdown.ts";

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

/** Returns the links of the guide at `address` whose label is a name in code, with targets relative to the site's root. */
export function namedLinksOf(address: string, { html }: Content): Link[] {
  return parse(html).querySelectorAll("a[href]:has(code)").map((link) => {
    const { pathname, hash } = new URL(link.getAttribute("href") ?? "", `file:///${address}`);
    return { label: link.text, target: pathname.slice(1) + hash };
  });
}

/** Returns the script that defines the index of these passages. A passage is also found by the links to it. */
export function indexScript(passages: readonly Passage[], links: readonly Link[]): string {
  const index = new MiniSearch<Passage & { readonly labels: string }>(indexOptions);
  const linksTo = Map.groupBy(links, ({ target }) => target);
  for (const passage of passages) {
    index.add({ ...passage, labels: (linksTo.get(passage.id) ?? []).map(({ label }) => label).join(" ") });
  }
  // Escape everything but ASCII, because a host may declare any character set for a script.
  const literal = JSON.stringify(JSON.stringify(index))
    .replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
  return `globalThis.${indexVariable} = ${literal};\n`;
}
