/**
 * Renders a guide's Markdown for the site.
 *
 * @module
 */
import Slugger from "npm:github-slugger@2.0.0";
import { Marked, Renderer } from "npm:marked@18.4.6";
import { parse } from "npm:node-html-parser@9.1.5";
import { codeBlock } from "./site_code.ts";

/** A link, with its label as plain text. */
export interface Link {
  readonly label: string;
  readonly target: string;
}

/** The content of a page. */
export interface Content {
  /** Plain text. */
  readonly title: string;
  readonly html: string;
  /** The second-level headings. */
  readonly sections: readonly Link[];
}

/** Labels each cell of a table with its column's heading. A phone shows each row as a list of labelled cells. */
function withLabels(html: string): string {
  const table = parse(html);
  const labels = table.querySelectorAll("th").map(({ text }) => text);
  table.querySelectorAll("td").forEach((cell, at) => cell.setAttribute("data-label", labels[at % labels.length] ?? ""));
  return table.toString();
}

/** Renders Markdown, with the same anchors as on GitHub. Each link's target is replaced with `rewrite(target)`. */
export function renderMarkdown(markdown: string, rewrite: (link: string) => string): Content {
  const slugger = new Slugger();
  const sections: Link[] = [];
  let title: string | undefined;
  const marked = new Marked({
    walkTokens(token): void {
      if (token.type === "link") token.href = rewrite(token.href);
    },
    // A bare URL is an example, not a link.
    tokenizer: { url: () => undefined },
    renderer: {
      // Ignore any words after the language, as in "sh elsewhere". They are directives for the test that runs the
      // guides' examples.
      code: ({ text, lang = "" }) => codeBlock(text, lang.split(" ")[0] ?? ""),
      table(token): string {
        return withLabels(Renderer.prototype.table.call(this, token));
      },
      heading({ tokens, depth }): string {
        const html = this.parser.parseInline(tokens);
        const label = parse(html).text;
        const id = slugger.slug(label);
        if (depth === 1) title ??= label;
        if (depth === 2) sections.push({ label, target: `#${id}` });
        return `<h${depth} id="${id}">${html}</h${depth}>\n`;
      },
    },
  });
  const html = marked.parse(markdown, { async: false });
  return { title: title ?? "Untitled", html, sections };
}
