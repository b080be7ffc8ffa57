/**
 * Loads the code of an earlier release from its bundle, `VERSION/bundle.js.gz`.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { archiveOf } from "./releases.ts";

/** What the bundle of every release exports. From 0.2.0 on, a bundle has all of `mod.ts`. */
export type Bundle = Pick<typeof import("../../mod.ts"), "Clerk" | "KvServer">;

/** Unpacks the bundle of a release, such as "0.7.0", into a directory, and returns the URL of the module. */
export async function unpackBundle(release: string, directory: string): Promise<string> {
  const packed = await Deno.open(archiveOf(release, "bundle.js.gz"));
  const url = pathToFileURL(`${directory}/${release}.js`);
  await Deno.writeFile(url, packed.readable.pipeThrough(new DecompressionStream("gzip")));
  return url.href;
}
