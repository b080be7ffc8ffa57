/**
 * Loads the code of the last release from its bundle, `VERSION/bundle.js.gz`.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { archiveOf, lastRelease } from "./releases.ts";

/** What the `mod.ts` of every release exports. */
export type Bundle = Pick<typeof import("../../mod.ts"), "Clerk" | "KvServer">;

/** Unpacks the bundle into a directory, and returns the URL of the module. */
export async function unpackBundle(directory: string): Promise<string> {
  const packed = await Deno.open(archiveOf(lastRelease, "bundle.js.gz"));
  const url = pathToFileURL(`${directory}/${lastRelease}.js`);
  await Deno.writeFile(url, packed.readable.pipeThrough(new DecompressionStream("gzip")));
  return url.href;
}
