/**
 * Builds the modules of a release, with their types. There are two sets, each with its own copy of the code. Within a
 * set, a class is the same object whichever module it is imported from.
 *
 * - **The `.ts` set** is split into chunks, so a program loads only those of its entry points. Each module
 *   re-exports its own chunk, such as `chunk-client.js`, which imports the chunks that it shares with the others.
 * - **The `.js` set** has all its code in `mod.js`, which works alone and loads with one request. `mod.js` exports a
 *   namespace for each other module: `kv.js` only re-exports the members of the namespace `kv`.
 *
 * All files are in one folder, because a release on GitHub has no folders.
 *
 * @module
 */
import { basename, join } from "node:path";
import { build, stop } from "npm:esbuild@0.25.12";
import { rollup } from "npm:rollup@4.71.1";
import { dts } from "npm:rollup-plugin-dts@6.5.1";
// rollup-plugin-dts needs the compiler API, which TypeScript 7 does not have.
import "npm:typescript@5.9.3";
import { licenceComment } from "./licence.ts";
import { declareTypes, readEntryPoints } from "./npm.ts";
import { compact, forNode, rootPath } from "./targets.ts";

/** An entry point of the package. */
interface Module {
  /** The name of its files, such as "kv". */
  readonly name: string;
  /** Its source file. */
  readonly path: string;
  /** The names that it exports at run time. */
  readonly values: readonly string[];
}

/** The prefix of the files that only the `.ts` set uses. */
const chunkPrefix = "chunk-";

/** The file of the declarations that the modules of a set share. */
const sharedTypes = "types";

function selfTypes(name: string): string {
  return `// @ts-self-types="./${name}.d.ts"\n`;
}

/** Writes the code of the `.ts` set, and returns its modules. */
async function buildChunks(target: string): Promise<Module[]> {
  const entryPoints = await readEntryPoints();
  const { metafile } = await build({
    ...forNode,
    ...compact,
    entryPoints,
    outdir: target,
    splitting: true,
    entryNames: `${chunkPrefix}[name]`,
    footer: { js: licenceComment() },
    metafile: true,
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

/** Writes the code of the `.js` set. */
async function buildBundle(target: string, modules: readonly Module[]): Promise<void> {
  const parts = modules.filter(({ name }) => name !== "mod");
  const namespaces = parts.map(({ name, path }) => `export * as ${name} from "./${path}";`);
  await build({
    ...forNode,
    ...compact,
    stdin: { contents: ['export * from "./mod.ts";', ...namespaces].join("\n"), resolveDir: rootPath },
    outfile: `${target}/mod.js`,
    banner: { js: selfTypes("mod") },
    footer: { js: licenceComment() },
  });
  for (const { name, values } of parts) {
    const code = `import { ${name} } from "./mod.js";\nexport const { ${values.join(", ")} } = ${name};\n`;
    await Deno.writeTextFile(`${target}/${name}.js`, selfTypes(name) + code);
  }
}

/** Returns the declarations by file name, without the extension. Most are in one file, to save an editor requests. */
async function bundleTypes(modules: readonly Module[]): Promise<Map<string, string>> {
  const work = await Deno.realPath(await Deno.makeTempDir({ prefix: "balsa-release-" }));
  try {
    await declareTypes(work);
    const input = Object.fromEntries(modules.map(({ name, path }) => [name, join(work, path.replace(/ts$/, "d.ts"))]));
    const bundle = await rollup({ input, plugins: [dts()], external: /^node:/, logLevel: "silent" });
    const { output } = await bundle.generate({
      format: "es",
      chunkFileNames: "[name].d.ts",
      manualChunks: (file) => Object.values(input).includes(file) ? undefined : sharedTypes,
    });
    return new Map(output.flatMap((file) => file.type === "chunk" ? [[file.name, file.code]] : []));
  } finally {
    await Deno.remove(work, { recursive: true });
  }
}

/** Marks each export that is not among `values` as a type. The bundler turns `export type { SomeClass }` into a value. */
function withTypeMarks(declarations: string, values: readonly string[]): string {
  const mark = (specifier: string): string => {
    const words = specifier.trim().split(" ");
    const isRight = words[0] === "type" || values.includes(words.at(-1) ?? "");
    return isRight ? specifier : ` type ${specifier.trimStart()}`;
  };
  return declarations.replace(/(?<=^export \{)[^}]+/gm, (list) => list.split(",").map(mark).join(","));
}

/** Writes the types of one set. Each set has its own copy, so the type checker refuses a class of the other set. */
async function writeTypes(
  target: string,
  prefix: string,
  modules: readonly Module[],
  declarations: ReadonlyMap<string, string>,
): Promise<void> {
  const write = (name: string, text: string): Promise<void> => {
    // Deno fetches exactly the path in an import, so each import must name the `.d.ts` file.
    const linked = text.replace(/(?<='\.\/)(\w+)(?:\.d)?\.js(?=')/g, `${prefix}$1.d.ts`);
    return Deno.writeTextFile(`${target}/${prefix}${name}.d.ts`, linked);
  };
  await write(sharedTypes, declarations.get(sharedTypes) ?? "");
  for (const { name, values } of modules) await write(name, withTypeMarks(declarations.get(name) ?? "", values));
}

/** A `client.js` would load all of `mod.js`, and so save nothing. */
function isInJsSet({ name }: Module): boolean {
  return name !== "client";
}

/** Writes both sets of modules into the folder `target`, without the types, which take most of the time. */
export async function buildReleaseCode(target: string): Promise<Module[]> {
  const modules = await buildChunks(target);
  await buildBundle(target, modules.filter(isInJsSet));
  await stop();
  return modules;
}

/** Writes both sets of modules and their types into the folder `target`. */
export async function buildReleaseModules(target: string): Promise<void> {
  const modules = await buildReleaseCode(target);
  const declarations = await bundleTypes(modules);
  await writeTypes(target, chunkPrefix, modules, declarations);
  await writeTypes(target, "", modules.filter(isInJsSet), declarations);
}
