/**
 * Lets tests start `balsa` and its nodes from bundles, which load in less than half the time. A run with `--long` builds
 * them (`build_bundles.ts`). Other runs start the sources, and so does one with `TEST_BUNDLES={}`.
 *
 * @module
 */
import process from "node:process";

/** The path of each bundle, by the path and by the URL of its source. */
const bundles = new Map<string, string>(Object.entries(JSON.parse(process.env.TEST_BUNDLES ?? "{}")));

/** Replaces the program in the arguments of `deno run` with its bundle, if it has one. */
export function bundled(args: readonly string[]): string[] {
  // A preloaded module may patch the sources, which has no effect on a bundle.
  if (args.some((argument) => argument.startsWith("--preload"))) return [...args];
  return args.map((argument) => bundles.get(argument) ?? argument);
}
