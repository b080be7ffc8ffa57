/**
 * `deno task build:site [DIRECTORY]`: builds the static site: the README, every guide in `docs/`, the API reference,
 * the playground, and the files that they link to. The site works under any path of any static host, and loads no
 * external resources.
 *
 * @module
 */
import * as fs from "node:fs";
import { dirname, posix } from "node:path";
import { indexAddress } from "../web/search_index.ts";
import { licenceComment } from "./licence.ts";
import { readPage } from "./pages.ts";
import { run } from "./run.ts";
import { apiReference } from "./site_api.ts";
import { escape, sourceListing } from "./site_code.ts";
import { frame } from "./site_frame.ts";
import { type Content, type Link, renderMarkdown } from "./site_markdown.ts";
import { indexScript, namedLinksOf, passagesOf } from "./site_search.ts";
import { rootPath, scriptFor } from "./targets.ts";

/** Returns the files in a folder of the repository and its subfolders. All paths are relative to the repository. */
function filesIn(folder: string): string[] {
  return fs.readdirSync(rootPath + folder, { withFileTypes: true }).flatMap((entry) =>
    entry.isDirectory() ? filesIn(`${folder}/${entry.name}`) : [`${folder}/${entry.name}`]
  ).sort();
}

function isFolder(path: string): boolean {
  return fs.statSync(rootPath + path).isDirectory();
}

/** Maps the path of a file or folder in the repository to its path on the site. */
function addressOf(path: string): string {
  if (path === "README.md") return "index.html";
  if (isFolder(path)) return `${path}/index.html`;
  if (path.endsWith(".md")) return path.replace(/md$/, "html");
  return path.startsWith("docs/") ? path : `${path}.html`;
}

/** Comments name a guide by its file. On the page at `address`, this turns such a name into a link with its title. */
function linkGuides(html: string, address: string, guides: readonly Link[]): string {
  return html.replace(
    /<pre\b.*?<\/pre>|(?:<code>)?(docs\/\w+)\.md(#[\w-]+)?(?:<\/code>)?/gs,
    (text, name, fragment = "") => {
      const guide = guides.find(({ target }) => target === `${name}.html`);
      if (guide === undefined) return text;
      const target = posix.relative(`/${posix.dirname(address)}`, `/${guide.target}`);
      return `<a href="${target}${fragment}">${escape(guide.label)}</a>`;
    },
  );
}

class Site {
  readonly #directory: string;
  /**
   * The files and folders of the repository that become pages. Rendering a page adds the targets of its links to this
   * set.
   */
  readonly #sources = new Set(["README.md", "CONTRIBUTING.md", "CHANGELOG.md"]);

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Copies the files of `docs/` unchanged, except for the guides, which become pages. */
  addDocs(): void {
    for (const path of filesIn("docs")) {
      if (path.endsWith(".md")) this.#sources.add(path);
      else this.#write(path, fs.readFileSync(rootPath + path));
    }
  }

  /** Writes the playground. It links to source files, which are added to `#sources` so that they become pages. */
  async writePlayground(): Promise<void> {
    const script = await scriptFor("web/playground/playground.ts");
    for (const [, file] of script.matchAll(/file:"([\w/]+\.ts)"/g)) this.#sources.add(file ?? "");
    this.#write("docs/playground/playground.js", script + licenceComment());
    this.#write("docs/playground/index.html", await readPage("../docs/playground/index.html"));
    this.#write("docs/playground/stage.css", await readPage("common/stage.css"));
  }

  /** Writes a page for each path in `#sources`, the API reference, and the search index. */
  async writePages(): Promise<void> {
    const pages = new Map<string, Content>();
    // The loop also visits the paths that rendering adds to the set.
    for (const path of this.#sources) pages.set(path, this.#render(path));
    const guides = [...pages].filter(([path]) => /^docs\/.*\.md$/.test(path))
      .map(([path, { title }]) => ({ label: title, target: addressOf(path) }));
    for (const [path, content] of pages) this.#write(addressOf(path), frame(addressOf(path), content, guides));
    const api = await apiReference();
    for (const [address, content] of api.pages) {
      this.#write(address, frame(address, { ...content, html: linkGuides(content.html, address, guides) }, guides));
    }
    const prose = [...pages].filter(([path]) => path.endsWith(".md"));
    const passages = prose.flatMap(([path, content]) => passagesOf(addressOf(path), content));
    const links = prose.flatMap(([path, content]) => namedLinksOf(addressOf(path), content));
    this.#write(indexAddress, indexScript([...passages, ...api.passages], links));
  }

  /** Writes the script of every page. Deno bundles it, because esbuild cannot resolve its `npm:` import. */
  async writeScript(): Promise<void> {
    const args = ["bundle", "--quiet", "--platform=browser", "--format=iife", "--minify", "web/guide.ts"];
    const script = await run(Deno.execPath(), args, rootPath);
    this.#write("docs/guide.js", script + licenceComment("minisearch: Copyright 2022 Luca Ongaro"));
  }

  #render(path: string): Content {
    if (isFolder(path)) return { title: `${path}/`, html: this.#folderListing(path), sections: [] };
    const text = fs.readFileSync(rootPath + path, "utf8");
    if (path.endsWith(".md")) return renderMarkdown(text, (link) => this.#follow(posix.dirname(path), link));
    return { title: path, html: sourceListing(path, text), sections: [] };
  }

  #folderListing(folder: string): string {
    const items = fs.readdirSync(rootPath + folder).sort().map((name) =>
      // Subfolders are listed without a link. Otherwise a single link to `tests/` would add hundreds of pages.
      isFolder(`${folder}/${name}`)
        ? `<li>${escape(name)}/</li>`
        : `<li><a href="${escape(this.#follow(folder, name))}">${escape(name)}</a></li>`
    );
    return `<h1>${escape(folder)}/</h1><ul>${items.join("")}</ul>`;
  }

  /**
   * Converts a link within the repository into a link within the site. `link` is relative to `folder`. Adds the link's
   * target to `#sources` if the target needs a page.
   */
  #follow(folder: string, link: string): string {
    const [, file = "", fragment = ""] = /^([^#]*)(.*)$/.exec(link) ?? [];
    const path = posix.join(folder, file).replace(/\/$/, "");
    const isInRepository = file !== "" && !/^[a-z]+:/.test(file) && !/^\.\.?(?:\/|$)/.test(path);
    if (!isInRepository || !fs.existsSync(rootPath + path)) return link;
    const address = addressOf(path);
    const isCopied = address === path || fs.existsSync(rootPath + address);
    if (!isCopied) this.#sources.add(path);
    return posix.relative(`/${folder}`, `/${address}`) + fragment;
  }

  #write(path: string, content: string | Uint8Array): void {
    const file = `${this.#directory}/${path}`;
    fs.mkdirSync(dirname(file), { recursive: true });
    fs.writeFileSync(file, content);
  }
}

/** Builds the site in `directory`. */
export async function buildSite(directory: string): Promise<void> {
  const site = new Site(directory);
  site.addDocs();
  await site.writePlayground();
  await site.writePages();
  await site.writeScript();
}

if (import.meta.main) {
  const [directory = "site", ...rest] = Deno.args;
  if (rest.length > 0 || directory.startsWith("-")) {
    console.error("Usage: deno task build:site [DIRECTORY]");
    Deno.exit(2);
  }
  await buildSite(directory);
  console.log(`The site is in ${directory}. The playground needs a file server; deno task serve serves site/`);
}
