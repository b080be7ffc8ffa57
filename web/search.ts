/// <reference lib="dom" />
/**
 * The search box of the site. It loads the index when it is first used, and searches in the browser.
 *
 * @module
 */
import MiniSearch, { type SearchResult } from "npm:minisearch@7.3.1";
import { html } from "./common/elements.ts";
import { indexAddress, indexOptions, indexVariable, type Passage } from "./search_index.ts";

const maxResults = 12;
/** Length of a result's excerpt, and how much of it precedes the first match, in characters. */
const excerpt = { length: 170, before: 40 };

async function loadIndex(root: string): Promise<MiniSearch<Passage>> {
  await new Promise((resolve, reject) => {
    const script = html("script", { src: root + indexAddress });
    script.onload = resolve;
    script.onerror = () => reject(new Error(`${indexAddress} did not load`));
    document.head.append(script);
  });
  return MiniSearch.loadJSON(Reflect.get(globalThis, indexVariable), indexOptions);
}

/** Pages that list facts. Their many short passages would crowd out the guides, which explain. */
const reference =
  /^(?:api\/|tests\/|C[A-Z]+\.|docs\/(?:architecture|benchmarks|errors|flags|limits|metrics|testing)\.)/;

/** An exact name comes first, and then a section that is named after the query, as "Watches" is after "watch". */
function weightOf(id: string, heading: string, name: string): number {
  if (heading === name) return 100;
  if (reference.test(id)) return 0.3;
  return ["", "s", "es"].some((plural) => heading.toLowerCase() === name.toLowerCase() + plural) ? 3 : 1;
}

/** Returns the passages that contain every word, or a word that begins with it. If there is none, tolerates typos. */
function find(index: MiniSearch<Passage>, query: string): SearchResult[] {
  const name = query.trim().replace(/\(\)?$/, "");
  const options = {
    prefix: true,
    combineWith: "AND",
    boost: { heading: 4, labels: 4, page: 2 },
    boostDocument: (id: string, _term: string, stored?: Record<string, unknown>) =>
      weightOf(id, String(stored?.["heading"]), name),
  } as const;
  const found = index.search(query, options);
  return (found.length > 0 ? found : index.search(query, { ...options, fuzzy: 0.25 })).slice(0, maxResults);
}

/** Returns the text around the first match, with each match marked. */
function excerptOf(text: string, terms: readonly string[]): (string | HTMLElement)[] {
  // Terms consist of letters and digits, so they need no escaping.
  const pattern = new RegExp(`(?<![\\p{L}\\p{N}])(${terms.toSorted((a, b) => b.length - a.length).join("|")})`, "iu");
  const start = text.lastIndexOf(" ", text.search(pattern) - excerpt.before) + 1;
  const end = start + excerpt.length;
  const shown = (start > 0 ? "… " : "") + text.slice(start, end) + (end < text.length ? " …" : "");
  return shown.split(pattern).map((part, at) => at % 2 === 0 ? part : html("mark", {}, part));
}

function linkTo({ id, page, heading, text, terms }: SearchResult, root: string): HTMLElement {
  const title = [html("b", {}, heading), html("small", {}, page === heading ? "" : page)];
  return html("a", { href: root + id }, ...title, html("span", {}, ...excerptOf(text, terms)));
}

/** Makes the form that `tools/site_frame.ts` writes work. "/" focuses it, and the arrow keys select a result. */
export function enableSearch(form: HTMLFormElement): void {
  const root = form.dataset.root ?? "";
  const input = document.createElement("input");
  Object.assign(input, { type: "search", placeholder: "Search", ariaLabel: "Search the guides and the API" });
  const status = html("p", { role: "status" });
  const results = html("div", {});
  const panel = html("div", { class: "results", hidden: "" }, status, results);
  form.append(input, panel);
  let index: Promise<MiniSearch<Passage>> | null = null;
  let listed: string | null = null;

  async function update(): Promise<void> {
    panel.hidden = input.value.trim() === "";
    try {
      if (index === null) status.textContent = "Loading the index …";
      index ??= loadIndex(root);
      const loaded = await index;
      // A click that focuses the window also focuses the field. Rebuilding the results would lose that click.
      if (listed === input.value) return;
      listed = input.value;
      const found = find(loaded, input.value);
      status.textContent = found.length === 0 ? `Nothing found for "${input.value}"` : "";
      results.replaceChildren(...found.map((result) => linkTo(result, root)));
    } catch (error) {
      index = null;
      status.textContent = `Cannot search: ${error instanceof Error ? error.message : error}. Type to try again`;
    }
  }

  input.oninput = update;
  input.onfocus = update;
  form.onsubmit = async (event) => {
    event.preventDefault();
    await update();
    results.querySelector("a")?.click();
  };
  form.onkeydown = (event) => {
    if (event.key === "Escape") {
      input.focus();
      panel.hidden = true;
    }
    if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
    event.preventDefault();
    const stops = [input, ...results.querySelectorAll("a")];
    stops[stops.findIndex((stop) => stop === event.target) + (event.key === "ArrowDown" ? 1 : -1)]?.focus();
  };
  document.addEventListener("click", ({ target }) => {
    if (target !== input) panel.hidden = true;
  });
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target === input || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    input.focus();
  });
}
