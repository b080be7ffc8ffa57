/**
 * `deno run -A tests/support/build_bundles.ts DIRECTORY` bundles the programs that tests start most often, and prints
 * the value of `TEST_BUNDLES` (see `bundles.ts`).
 *
 * Unlike the released `balsa.js`, a bundle is split at its dynamic imports: one file loads hardly faster than the sources.
 *
 * @module
 */
import { build, type Plugin, stop } from "npm:esbuild@0.28.2";
import { basename, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const programs = ["shell/main.ts", "shell/node_process.ts"].map((path) => new URL(`../../${path}`, import.meta.url));

/** Gives each module the `import.meta` of its source, so that it finds the scripts of child processes and threads. */
function keepImportMeta(entry: string): Plugin {
  return {
    name: "keep import.meta",
    setup({ onLoad }) {
      onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const contents = Deno.readTextFileSync(path)
          .replaceAll("import.meta.url", () => JSON.stringify(pathToFileURL(path)))
          .replaceAll("import.meta.main", `${path === entry}`);
        return { contents, loader: "ts" };
      });
    },
  };
}

/** Returns the path of the bundle's main module. */
async function bundle(entry: string, outdir: string): Promise<string> {
  await build({
    entryPoints: { main: entry },
    outdir,
    outExtension: { ".js": ".mjs" },
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    packages: "external",
    plugins: [keepImportMeta(entry)],
    logLevel: "error",
  });
  return join(outdir, "main.mjs");
}

const directory = Deno.realPathSync(Deno.args[0] ?? "");
const bundles: Record<string, string> = {};
for (const url of programs) {
  const source = fileURLToPath(url);
  const path = await bundle(Deno.realPathSync(source), join(directory, basename(source, ".ts")));
  bundles[source] = path;
  bundles[url.href] = path;
}
await stop();
console.log(JSON.stringify(bundles));
