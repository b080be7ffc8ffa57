/**
 * `deno task live-page`: writes the page that a node serves over HTTP into `raft/monitoring/live_page.ts`, so that a node needs
 * neither files beside its code nor a bundler. A test checks that it is what the sources give.
 *
 * @module
 */
import { wholePage } from "./site.ts";
import { root } from "./targets.ts";

/** The file with the page. */
export const livePageFile: URL = new URL("raft/monitoring/live_page.ts", root);

/** What should be in it. */
export async function livePageModule(): Promise<string> {
  const page = await wholePage("live", "live.css");
  return `// deno-fmt-ignore-file
/**
 * The page that shows a cluster, with everything that it needs in it. \`deno task live-page\` writes this file; its sources are
 * \`web/live.*\`.
 *
 * @module
 */

/** The page, as HTML. */
export const livePage: string = ${JSON.stringify(page)};
`;
}

if (import.meta.main) await Deno.writeTextFile(livePageFile, await livePageModule());
