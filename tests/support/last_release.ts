/**
 * The last release, which can run in a simulation. Unlike this code, 0.15.0 can still write the data of cluster
 * versions 3 to 9. The tests that need such data must keep its bundle when a later release is recorded.
 *
 * @module
 */
import { unpackBundle } from "../releases/bundle.ts";

/** The exports of a release. */
export type ReleaseModule = typeof import("../../mod.ts");

let loading: Promise<ReleaseModule> | undefined;

/** Call it before the simulation runs, because it reads real files. */
export function importLastRelease(): Promise<ReleaseModule> {
  return loading ??= load();
}

async function load(): Promise<ReleaseModule> {
  const directory = await Deno.makeTempDir();
  try {
    return await import(await unpackBundle(directory));
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}
