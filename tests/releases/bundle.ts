/**
 * Loads the code of an earlier release from its bundle, `RELEASE.js.gz`.
 *
 * @module
 */
import { pathToFileURL } from "node:url";

/** What the bundle of every release exports. From bc2362f2 on, a bundle has all of `mod.ts`. */
export type Bundle = Pick<typeof import("../../mod.ts"), "Clerk" | "KvServer">;

/** Unpacks the bundle into a directory, and returns the URL of the module. */
export async function unpackBundle(release: string, directory: string): Promise<string> {
  const packed = await Deno.open(new URL(`${release}.js.gz`, import.meta.url));
  const url = pathToFileURL(`${directory}/${release}.js`);
  await Deno.writeFile(url, packed.readable.pipeThrough(new DecompressionStream("gzip")));
  return url.href;
}
