/**
 * Builds the site's API reference with `deno doc --html`, and adds inherited members to the pages of classes.
 * `deno doc` lists only the members that a class declares itself, so the page of `Clerk` would otherwise show neither
 * `get` nor `put`.
 *
 * @module
 */
import * as fs from "node:fs";
import { resolve } from "node:path";
import { type HTMLElement, parse } from "npm:node-html-parser@^7.0.0";
import { run } from "./run.ts";
import { escape } from "./site_code.ts";
import { rootPath } from "./targets.ts";

/** The sections of a class's page that a subclass inherits: their ids and headings. */
const inheritedSections = { properties: "Properties", methods: "Methods" };

/**
 * Adapts a page that `deno doc` has generated, so that it fits into the site. `up` is the relative path from the page
 * to the root of the API reference, such as "../".
 */
function adapt(html: string, up: string): string {
  return html
    .replaceAll("&#x2F;", "/")
    // Remove the "source" buttons, because they link to files on the machine that builds the site.
    .replace(/<a\s+class="sourceButton".*?<\/a>/gs, "")
    .replaceAll("from &quot;.&quot;", "from &quot;@balsa/balsa&quot;")
    .replace(/<a href="[./]*"( class="contextLink">Balsa<)/, `<a href="${up}../index.html"$1`)
    .replace(/(?<=class="contextLink">)default</, "API<")
    // Link to `index.html` explicitly, because not every file server serves it for a folder's URL.
    .replace(/href="[./]+"/g, `href="${up}index.html"`)
    .replace(" - default - ", " - ")
    .replace("</head>", `<link rel="icon" href="data:,"><link rel="stylesheet" href="${up}../docs/api.css"></head>`);
}

function nameOf(member: HTMLElement): string {
  return member.querySelector(".docEntryHeader code .font-bold")?.text ?? "";
}

/** Given the page of a class, returns the page of its base class, or null if the API reference has no such page. */
function baseOf(page: HTMLElement, folder: string): HTMLElement | null {
  const label = page.querySelectorAll(".symbolSubtitle .type").find(({ text }) => text.trim() === "extends");
  const file = label?.nextElementSibling?.getAttribute("href")?.split("/").at(-1);
  const exists = file !== undefined && fs.existsSync(`${folder}/${file}`);
  return exists ? parse(fs.readFileSync(`${folder}/${file}`, "utf8")) : null;
}

/**
 * Returns the members that belong in one section of a class's page: the class's own members, and the inherited public
 * members that it does not override.
 */
function membersOf(page: HTMLElement | null, section: string, folder: string): HTMLElement[] {
  if (page === null) return [];
  const own = page.querySelectorAll(`section#${section} .docEntry`);
  const names = new Set(own.map(nameOf));
  const inherited = membersOf(baseOf(page, folder), section, folder)
    .filter((member) => !names.has(nameOf(member)) && member.querySelector(".text-protected") === null);
  return [...own, ...inherited];
}

/** Returns a class's page with its own and its inherited members, in alphabetical order. */
function withInheritedMembers(html: string, folder: string): string {
  const page = parse(html);
  const navigation = page.querySelector(".documentNavigation > ul");
  for (const [id, heading] of Object.entries(inheritedSections)) {
    const members = membersOf(page, id, folder).sort((a, b) => nameOf(a).localeCompare(nameOf(b), "en"));
    page.querySelector(`section#${id}`)?.remove();
    const listed = navigation?.querySelector(`a[href="#${id}"]`)?.parentNode;
    listed?.nextElementSibling?.remove();
    listed?.remove();
    if (members.length === 0) continue;
    page.querySelector("main .space-y-7")?.insertAdjacentHTML(
      "beforeend",
      `<section class="section" id="${id}"><div><h2 class="mb-1">${heading}</h2></div>` +
        `<div class="space-y-8">${members.join("")}</div></section>`,
    );
    const links = members.map((member) => `<li><a href="#${member.id}">${escape(nameOf(member))}</a></li>`);
    navigation?.insertAdjacentHTML(
      "beforeend",
      `<li><a href="#${id}">${heading}</a></li><li><ul>${links.join("")}</ul></li>`,
    );
  }
  return page.toString();
}

/** Writes the reference of the stable API into `directory`, which must be a folder in the site's root. */
export async function buildApiReference(directory: string): Promise<void> {
  const args = ["doc", "--quiet", "--html", "--name=Balsa", `--output=${resolve(directory)}`, "mod.ts"];
  await run(Deno.execPath(), args, rootPath);
  const symbols = `${directory}/~`;
  const classes: string[] = [];
  for (const [folder, up] of [[directory, ""], [symbols, "../"]] as const) {
    for (const name of fs.readdirSync(folder).filter((name) => name.endsWith(".html"))) {
      const file = `${folder}/${name}`;
      const html = adapt(fs.readFileSync(file, "utf8"), up);
      fs.writeFileSync(file, html);
      if (html.includes('<span class="text-Class">class</span>')) classes.push(file);
    }
  }
  for (const file of classes) fs.writeFileSync(file, withInheritedMembers(fs.readFileSync(file, "utf8"), symbols));
}
