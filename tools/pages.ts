/**
 * Builds the self-contained pages of `web/`: a node's status page, the key browser, and the trace replay of a
 * simulation.
 *
 * @module
 */
import type { TraceReplay } from "../web/common/tape.ts";
import { forDrawing, root, scriptFor } from "./targets.ts";

const pages = new URL("web/", root);

/** The logo: three logs, tied into a raft. */
export const mark: string = '<svg viewBox="0 0 24 24" stroke-linecap="round">' +
  '<path d="M4 6h16M4 12h16M4 18h16" stroke="#c8903f" stroke-width="5"/>' +
  '<path d="M8 3v18M16 3v18" stroke="#6b4a1c" stroke-width="1.5"/></svg>';

/** Outside of HTML, an SVG image needs its namespace. */
const markFile = mark.replace("<svg", '<svg xmlns="http://www.w3.org/2000/svg"');

/** The element that makes the logo a page's icon. */
export const icon: string = `<link rel="icon" href="data:image/svg+xml,${encodeURIComponent(markFile)}">`;

/** Reads a file from `web/`, and fills in the placeholders for the logo, the icon and `common/stage.html`. */
export async function readPage(name: string): Promise<string> {
  const source = await Deno.readTextFile(new URL(name, pages));
  const text = source.replace("<!-- mark -->", mark).replace("<!-- icon -->", icon);
  return text.includes("<!-- stage -->") ? text.replace("<!-- stage -->", await readPage("common/stage.html")) : text;
}

/** Returns `NAME.html` as a self-contained page. Inlines the bundled `NAME.ts`, the style sheet `style`, and `data`. */
export async function wholePage(name: string, style: string, data = ""): Promise<string> {
  const script = await scriptFor(`web/${name}.ts`, forDrawing);
  const parts: Record<string, string> = {
    "<!-- data -->": data,
    "<!-- code -->": `<script type="module">${script.trim().replaceAll("</script", "<\\/script")}</script>`,
    "<!-- style -->": `<style>${(await scriptFor(`web/${style}`, forDrawing)).trim()}</style>`,
  };
  return (await readPage(`${name}.html`)).replace(/<!-- (?:data|code|style) -->/g, (mark) => parts[mark] ?? "");
}

/** Returns a self-contained page that replays the recording of a simulation. */
export function traceReplayPage(replay: TraceReplay): Promise<string> {
  // Escape "<", because "</" would close the script element and "<!--" would change how the element is parsed.
  const json = JSON.stringify(replay).replaceAll("<", "\\u003c");
  return wholePage(
    "playground/trace_replay",
    "common/stage.css",
    `<script type="application/json" id="film">${json}</script>`,
  );
}
