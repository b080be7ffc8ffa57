/**
 * How the sources become JavaScript for other runtimes than Deno: options for `build` of esbuild.
 *
 * @module
 */
// Exactly this one: a test compares the page that it makes with the one in `raft/monitoring/`.
import { build, type BuildOptions, stop } from "npm:esbuild@0.25.12";
import manifest from "../package.json" with { type: "json" };

/** The repository. */
export const root: URL = new URL("../", import.meta.url);

const { engines } = manifest;

/** The oldest versions of them that are promised; `raft/embed/open.ts` has Deno's. */
export const oldest = { node: engines.node.slice(">=".length), bun: engines.bun.slice(">=".length) };

const common: BuildOptions = {
  absWorkingDir: root.pathname,
  bundle: true,
  format: "esm",
  inject: ["tools/runtime.ts"],
  define: { oldestNode: JSON.stringify(oldest.node) },
  logLevel: "warning",
};

/** For Node and Bun. */
export const forNode: BuildOptions = { ...common, platform: "node", target: `node${oldest.node}` };

/** What Balsa takes from Node; `browser.ts` has all of it for a web page. */
const nodeModules = [
  "buffer",
  "child_process",
  "crypto",
  "dns/promises",
  "fs",
  "fs/promises",
  "http",
  "net",
  "process",
  "stream",
  "timers",
  "tls",
  "v8",
  "zlib",
];

/** For web pages. */
export const forBrowser: BuildOptions = {
  ...common,
  platform: "browser",
  target: "es2022",
  minify: true,
  alias: Object.fromEntries(nodeModules.map((name) => [`node:${name}`, "./tools/browser.ts"])),
  // A page never comes to where the files are read.
  logOverride: { "import-is-undefined": "silent" },
};

/** For pages that draw what others have run: they need nothing of Balsa's runtime, and older browsers are good enough. */
export const forDrawing: BuildOptions = { ...forBrowser, inject: [] };

/** Bundles one module or style for a page, and returns the code. */
export async function scriptFor(module: string, options: BuildOptions = forBrowser): Promise<string> {
  const { outputFiles } = await build({ ...options, entryPoints: [module], write: false });
  // Its process would go on, and keep ours alive.
  await stop();
  return outputFiles[0]?.text ?? "";
}
