/**
 * Builds the type declarations for the modules of a release.
 *
 * @module
 */
import { join } from "node:path";
import { bundleDeclarations, declarationPath, withTypeMarks } from "./declarations.ts";
import { declareTypes } from "./npm.ts";
import { chunkPrefix, isInJsSet, type Module } from "./release_modules.ts";

/** The file of the declarations that the modules of a set share. */
const sharedTypes = "types";

/** Returns the declarations by file name, without the extension. Most are in one file, to save an editor requests. */
async function bundleTypes(modules: readonly Module[]): Promise<Map<string, string>> {
  const work = await Deno.realPath(await Deno.makeTempDir({ prefix: "balsa-release-" }));
  try {
    await declareTypes(work);
    const input = Object.fromEntries(modules.map(({ name, path }) => [name, join(work, declarationPath(path))]));
    const bundle = await bundleDeclarations(input);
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

/** Writes the types of both sets of modules into the folder `target`. */
export async function buildReleaseTypes(target: string, modules: readonly Module[]): Promise<void> {
  const declarations = await bundleTypes(modules);
  await writeTypes(target, chunkPrefix, modules, declarations);
  await writeTypes(target, "", modules.filter(isInJsSet), declarations);
}
