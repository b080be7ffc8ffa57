/**
 * `deno task site [DIRECTORY]`: builds the static site: the README, the guides, the playground, and the source files
 * that they link to. The site works under any path of any static host, and loads no external resources.
 *
 * @module
 */
import { marked } from "npm:marked@^16.0.0";
import type { TraceReplay } from "../web/tape.ts";
import { forDrawing, root, scriptFor } from "./targets.ts";

const entities: Readonly<Record<string, string>> = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };

function escape(text: string): string {
  return text.replace(/[&<>"]/g, (character) => entities[character] ?? character);
}

/** Returns the name of the function, class or method that a line declares, or null. */
function declaredIn(line: string): string | null {
  const [, outer, method] =
    /^(?:export )?(?:async )?(?:function|class|interface|type|const) (\w+)|^ {2}(?:async |static |get )*#?(\w+)\(.*\{$/
      .exec(line) ?? [];
  return outer ?? method ?? null;
}

/** Renders a source file with numbered lines and an anchor for each declaration. */
function codePage(file: string, text: string): string {
  const known = new Set<string>();
  let isComment = false;
  const lines = text.trimEnd().split("\n").map((line) => {
    const name = declaredIn(line);
    const id = name === null || known.has(name) ? "" : ` id="${name}"`;
    if (name !== null) known.add(name);
    if (/^\s*\/\*/.test(line)) isComment = true;
    const kind = isComment || /^\s*\/\//.test(line) ? ' class="comment"' : "";
    if (line.includes("*/")) isComment = false;
    return `<li${id}${kind}><code>${escape(line)}</code></li>`;
  });
  return `<h1>${escape(file)}</h1><ol class="code">${lines.join("")}</ol>`;
}

const pages = new URL("web/", root);

/** Reads a file from `web/`, and replaces the stage placeholder with `stage.html`. */
async function readPage(name: string): Promise<string> {
  const text = await Deno.readTextFile(new URL(name, pages));
  return text.includes("<!-- stage -->") ? text.replace("<!-- stage -->", await readPage("stage.html")) : text;
}

/** Returns `NAME.html` as a self-contained page, with the bundle of `NAME.ts`, a style sheet and data inlined. */
export async function wholePage(name: string, style: string, data = ""): Promise<string> {
  const script = await scriptFor(`web/${name}.ts`, forDrawing);
  const parts: Record<string, string> = {
    "<!-- data -->": data,
    "<!-- code -->": `<script type="module">${script.trim().replaceAll("</script", "<\\/script")}</script>`,
    "<!-- style -->": `<style>${(await scriptFor(`web/${style}`, forDrawing)).trim()}</style>`,
  };
  return (await readPage(`${name}.html`)).replace(/<!-- (?:data|code|style) -->/g, (mark) => parts[mark] ?? "");
}

/** Returns a self-contained page that replays a simulation's tape. */
export function traceReplayPage(replay: TraceReplay): Promise<string> {
  // Escape "<", because "</" would close the script element and "<!--" would change how the element is parsed.
  const json = JSON.stringify(replay).replaceAll("<", "\\u003c");
  return wholePage("trace_replay", "stage.css", `<script type="application/json" id="film">${json}</script>`);
}

/** The navigation links on every page, relative to the site's root. */
const navigation: Readonly<Record<string, string>> = {
  "Balsa": "index.html",
  "Playground": "docs/playground/index.html",
  "Install": "docs/install.html",
  "Embed it": "docs/embedding.html",
  "Run it": "docs/shell.html",
  "Members": "docs/members.html",
  "Node and Bun": "docs/node.html",
  "Guarantees": "docs/guarantees.html",
  "Read the code": "docs/architecture.html",
};

/** Wraps a page's content in the common layout. `path` is the page's path relative to the site's root. */
function frame(path: string, title: string, content: string): string {
  const up = "../".repeat(path.split("/").length - 1);
  const links = Object.entries(navigation).map(([name, target]) =>
    `<a href="${up}${target}"${target === path ? ' aria-current="page"' : ""}>${name}</a>`
  );
  return `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <title>${title}</title>
    <link rel="icon" href="data:,">
    <link rel="stylesheet" href="${up}docs/playground/stage.css">
    <link rel="stylesheet" href="${up}docs/guide.css">
  </head>
  <body>
    <nav class="site">${links.join(" ")}</nav>
    <article>${content}</article>
  </body>
</html>
`;
}

/**
 * Rewrites a repository link for the site. Guides and source files become pages; a link to a folder becomes plain text.
 */
function siteLink(link: string, text: string): string {
  if (link.endsWith("/") && !/^[a-z]+:/.test(link)) return text;
  const target = /^[a-z]+:/.test(link)
    ? link
    : link.replace("README.md", "index.md").replace(/\.md(?=#|$)/, ".html").replace(/\.ts(?=#|$)/, ".ts.html");
  return `<a href="${target}">${text}</a>`;
}

class Site {
  readonly #directory: string;
  /** The source files that pages link to. */
  readonly #code = new Set<string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  async write(path: string, text: string): Promise<void> {
    const file = `${this.#directory}/${path}`;
    await Deno.mkdir(file.slice(0, file.lastIndexOf("/")), { recursive: true });
    await Deno.writeTextFile(file, text);
  }

  /** Copies a folder's files unchanged. */
  async copyFolder(folder: string): Promise<void> {
    await Deno.mkdir(`${this.#directory}/${folder}`, { recursive: true });
    for await (const { name } of Deno.readDir(new URL(folder, root))) {
      await Deno.copyFile(new URL(folder + name, root), `${this.#directory}/${folder}${name}`);
    }
  }

  /** Writes a guide, and collects the source files that it links to. */
  async writeGuide(path: string, target: string): Promise<void> {
    const text = await Deno.readTextFile(new URL(path, root));
    const title = /^# (.*)/m.exec(text)?.[1] ?? "Balsa";
    const html = (await marked.parse(text)).replace(
      /<h([2-6])>(.*?)<\/h\1>/g,
      (_, level: string, heading: string) => `<h${level} id="${anchorOf(heading)}">${heading}</h${level}>`,
    );
    const content = html.replace(/<a href="([^"]+)">(.*?)<\/a>/g, (_, link: string, shown: string) => {
      const [file = ""] = new URL(link, new URL(path, root)).href.split("#");
      if (file.startsWith(root.href) && file.endsWith(".ts")) this.#code.add(file.slice(root.href.length));
      return siteLink(link, shown);
    });
    await this.write(target, frame(target, title, content));
  }

  /** Writes the playground, and collects the source files that its scenes link to. */
  async writePlayground(): Promise<void> {
    const script = await scriptFor("web/playground.ts");
    for (const [, file] of script.matchAll(/file:"([\w/]+\.ts)"/g)) this.#code.add(file ?? "");
    await this.write("docs/playground/playground.js", script);
    await this.write("docs/playground/index.html", await readPage("../docs/playground/index.html"));
    await this.write("docs/playground/stage.css", await readPage("stage.css"));
  }

  /** Writes a page for each source file collected so far. */
  async writeCode(): Promise<void> {
    for (const file of this.#code) {
      const target = `${file}.html`;
      await this.write(target, frame(target, file, codePage(file, await Deno.readTextFile(new URL(file, root)))));
    }
  }
}

/** Returns the anchor of a heading, as GitHub generates it. */
function anchorOf(heading: string): string {
  return heading.replace(/<[^>]*>|&\w+;/g, "").toLowerCase().replace(/[^\w\s-]/g, "").replace(/\s/g, "-");
}

/** Builds the site in `directory`. */
export async function buildSite(directory: string): Promise<void> {
  const site = new Site(directory);
  await site.writeGuide("README.md", "index.html");
  for (const name of ["CONTRIBUTING", "CHANGELOG"]) await site.writeGuide(`${name}.md`, `${name}.html`);
  for await (const { name } of Deno.readDir(new URL("docs/", root))) {
    if (name.endsWith(".md")) await site.writeGuide(`docs/${name}`, `docs/${name.replace(/md$/, "html")}`);
  }
  await site.write("docs/guide.css", await Deno.readTextFile(new URL("docs/guide.css", root)));
  for (const folder of ["images", "deploy", "monitoring"]) await site.copyFolder(`docs/${folder}/`);
  await site.writePlayground();
  await site.writeCode();
}

if (import.meta.main) {
  const [directory = "site", ...rest] = Deno.args;
  if (rest.length > 0 || directory.startsWith("-")) {
    console.error("Usage: deno task site [DIRECTORY]");
    Deno.exit(2);
  }
  await buildSite(directory);
  console.log(`The site is in ${directory}. The playground must be served over HTTP; any file server will do`);
}
