/**
 * Builds the modules of a release. There are two sets, each with its own copy of the code. Within a set, a class is the
 * same object whichever module it is imported from.
 *
 * - **The `.ts` set** is split into chunks, so a program loads only those of its entry points. Each module
 *   re-exports its own chunk, such as `chunk-client.js`, which imports the chunks that it shares with the others.
 * - **The `.js` set** has its code in `mod.js`, which works alone and loads with one request. `mod.js` exports a
 *   namespace for each other module: `kv.js` only re-exports the members of the namespace `kv`. The exception is
 *   `collections.js`, which has its own code, so that other programs do not load it.
 *
 * All files are in one folder, because a release on GitHub has no folders.
 *
 * @module
 */
import { basename } from "node:path";
import { type Plugin, stop } from "npm:esbuild@0.28.2";
import { licenceComment } from "./licence.ts";
import { readEntryPoints } from "./npm.ts";
import { buildShipped, rootPath } from "./targets.ts";

/** An entry point of the package. */
export interface Module {
  /** The name of its files, such as "kv". */
  readonly name: string;
  /** Its source file. */
  readonly path: string;
  /** The names that it exports at run time. */
  readonly values: readonly string[];
}

/** The prefix of the files that only the `.ts` set uses. */
export const chunkPrefix = "chunk-";

function selfTypes(name: string): string {
  return `// @ts-self-types="./${name}.d.ts"\n`;
}

/** Writes the code of the `.ts` set, and returns its modules. */
async function buildChunks(target: string): Promise<Module[]> {
  const entryPoints = await readEntryPoints();
  const metafile = await buildShipped({
    entryPoints,
    outdir: target,
    splitting: true,
    entryNames: `${chunkPrefix}[name]`,
    footer: { js: licenceComment() },
  });
  const outputs = new Map(Object.entries(metafile.outputs).map(([file, output]) => [basename(file, ".js"), output]));
  const modules: Module[] = [];
  for (const [name, path] of Object.entries(entryPoints)) {
    const chunk = chunkPrefix + name;
    const code = await Deno.readTextFile(`${target}/${chunk}.js`);
    await Deno.writeTextFile(`${target}/${chunk}.js`, selfTypes(chunk) + code);
    await Deno.writeTextFile(`${target}/${name}.ts`, `export * from "./${chunk}.js";\n`);
    modules.push({ name, path, values: outputs.get(chunk)?.exports ?? [] });
  }
  return modules;
}

/**
 * Takes the client from `mod.js`. Internal helpers are not exported there, and so are copied. The errors that the copies
 * throw pass `instanceof`, as those of any second copy of Balsa do.
 */
const clientFromBundle: Plugin = {
  name: "client from mod.js",
  setup: ({ onResolve }) => onResolve({ filter: /\/client\/mod\.ts$/ }, () => ({ path: "./mod.js", external: true })),
};

/** Writes the code of the `.js` set. */
async function buildBundle(target: string, modules: readonly Module[]): Promise<void> {
  const parts = modules.filter(({ name }) => name !== "mod" && name !== "collections");
  const namespaces = parts.map(({ name, path }) => `export * as ${name} from "./${path}";`);
  await buildShipped({
    stdin: { contents: ['export * from "./mod.ts";', ...namespaces].join("\n"), resolveDir: rootPath },
    outfile: `${target}/mod.js`,
    banner: { js: selfTypes("mod") },
    footer: { js: licenceComment() },
  });
  for (const { name, values } of parts) {
    const code = `import { ${name} } from "./mod.js";\nexport const { ${values.join(", ")} } = ${name};\n`;
    await Deno.writeTextFile(`${target}/${name}.js`, selfTypes(name) + code);
  }
  await buildShipped({
    entryPoints: ["kv/collections/mod.ts"],
    plugins: [clientFromBundle],
    outfile: `${target}/collections.js`,
    banner: { js: selfTypes("collections") },
    footer: { js: licenceComment() },
  });
}

/** A `client.js` would load all of `mod.js`, and so save nothing. */
export function isInJsSet({ name }: Module): boolean {
  return name !== "client";
}

/** Writes both sets of modules into the folder `target`. `release_types.ts` adds their types. */
export async function buildReleaseModules(target: string): Promise<Module[]> {
  const modules = await buildChunks(target);
  await buildBundle(target, modules.filter(isInJsSet));
  await stop();
  return modules;
}
