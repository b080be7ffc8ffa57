/**
 * The frame around every page of the site: the top bar with the search box, and the sidebar with the guides, the
 * entry points and the page's table of contents.
 *
 * @module
 */
import { icon, mark } from "./pages.ts";
import { entryPoints } from "./site_api.ts";
import { escape } from "./site_code.ts";
import type { Content, Link } from "./site_markdown.ts";

/** The order of the pages, by their path in `docs/`. A page that is not named here is listed under "Project". */
const groups: Readonly<Record<string, readonly string[]>> = {
  "Start": ["start", "install", "shell", "faq"],
  "Build an app": [
    "modelling",
    "queries",
    "live",
    "transactions",
    "schema_changes",
    "store",
    "queues",
    "locks",
    "frameworks",
    "embed",
    "http",
    "deno_kv",
  ],
  "Build an app on your own state": ["replicate", "timers", "migrations", "state_machine", "raft"],
  "Operate a cluster": [
    "cluster",
    "security",
    "deploy",
    "kubernetes",
    "memory",
    "monitoring",
    "backups",
    "recovery",
    "upgrades",
    "shards",
  ],
  "The course": ["labs", "playground", "mapreduce"],
  "Reference": ["guarantees", "limits", "errors", "flags", "metrics", "benchmarks", "architecture", "testing"],
};

const topLinks: readonly Link[] = [
  { label: "API", target: "api/index.html" },
  { label: "Playground", target: "docs/playground/index.html" },
];

const projectLinks: readonly Link[] = [
  { label: "Changelog", target: "CHANGELOG.html" },
  { label: "Contributing", target: "CONTRIBUTING.html" },
];

function grouped(guides: readonly Link[]): [string, Link[]][] {
  const known = Object.entries(groups).map(([heading, names]): [string, Link[]] => [
    heading,
    names.flatMap((name) => guides.filter(({ target }) => target === `docs/${name}.html`)),
  ]);
  const others = guides.filter((guide) => !known.some(([, links]) => links.includes(guide)));
  return [...known, ["API", [...entryPoints]], ["Project", [...others, ...projectLinks]]];
}

/** Wraps a page's content in the frame. `path` and the targets of `guides` are relative to the site's root. */
export function frame(path: string, { title, html, sections }: Content, guides: readonly Link[]): string {
  const up = "../".repeat(path.split("/").length - 1);
  const link = ({ label, target }: Link): string =>
    `<a href="${target.startsWith("#") ? "" : up}${escape(target)}"${target === path ? ' aria-current="page"' : ""}>${
      escape(label)
    }</a>`;
  const contents = sections.length < 2 ? "" : `<div class="contents">${sections.map(link).join("")}</div>`;
  const list = ([heading, links]: [string, Link[]]): string =>
    `<section><h2>${heading}</h2>${
      links.map((one) => link(one) + (one.target === path ? contents : "")).join("")
    }</section>`;
  // The table of contents stands below the page's own link, so a page that the sidebar does not list adds one.
  const lists = grouped(guides);
  const isListed = lists.some(([, links]) => links.some(({ target }) => target === path));
  if (!isListed && contents !== "") lists.unshift(["This page", [{ label: title, target: path }]]);
  // A phone has no sidebar beside the article.
  const folded = contents === ""
    ? ""
    : `<nav class="on-page" aria-label="This page"><details><summary>On this page</summary>${contents}</details></nav>`;
  return `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <title>${escape(path === "index.html" ? title : `${title} · Balsa`)}</title>
    ${icon}
    <link rel="stylesheet" href="${up}docs/playground/stage.css">
    <link rel="stylesheet" href="${up}docs/guide.css">
    ${path.startsWith("api/") ? `<link rel="stylesheet" href="${up}docs/api.css">` : ""}
    <script src="${up}docs/guide.js" defer></script>
  </head>
  <body>
    <nav class="top" aria-label="Site">
      <a class="home" href="${up}index.html">${mark}Balsa</a>
      <span>Replicated state on Raft</span>
      <form id="search" role="search" data-root="${up}"></form>
      <a class="to-guides" href="#all-guides">Guides</a>${topLinks.map(link).join("")}
    </nav>
    ${folded}
    <article>${html}</article>
    <nav id="all-guides" aria-label="Guides">${lists.map(list).join("")}</nav>
  </body>
</html>
`;
}
