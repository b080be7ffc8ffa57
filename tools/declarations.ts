/**
 * Generates the type declarations of the public API, with one file for each source file that contributes to it.
 *
 * @module
 */
import * as fs from "node:fs";
import { dirname, join, relative } from "node:path";
// TypeScript 7 has no compiler API. This import comes first, so that rollup-plugin-dts gets this version as its peer.
import ts from "npm:typescript@6.0.3";
import { rollup, type RollupBuild } from "npm:rollup@5.2.1";
import { dts } from "npm:rollup-plugin-dts@6.5.1";
import { rootPath } from "./targets.ts";

const compilerOptions: ts.CompilerOptions = {
  target: ts.ScriptTarget.ESNext,
  module: ts.ModuleKind.Preserve,
  allowImportingTsExtensions: true,
  declaration: true,
  emitDeclarationOnly: true,
  strict: true,
  exactOptionalPropertyTypes: true,
  // `deno task check` checks the types.
  noCheck: true,
};

/** The specifier of a relative import, with its path before the extension. */
const relativeImport = /(?<=from |import\()"(\.\.?\/[^"]+)\.ts"/g;

/** Returns the path of a source file's declarations. */
export function declarationPath(path: string): string {
  return path.replace(/\.ts$/, ".d.ts");
}

/** Writes the declarations of the entry points, and of the files that those declarations import. */
function declareFiles(program: ts.Program, entryPoints: readonly string[], target: string): void {
  const pending = new Set(entryPoints.map((path) => join(rootPath, path)));
  for (const path of pending) {
    const linked = declarationsOf(program, path).replace(relativeImport, (_, imported: string) => {
      pending.add(join(dirname(path), `${imported}.ts`));
      return `"${imported}.js"`;
    });
    const file = join(target, declarationPath(relative(rootPath, path)));
    fs.mkdirSync(dirname(file), { recursive: true });
    fs.writeFileSync(file, linked);
  }
}

function declarationsOf(program: ts.Program, path: string): string {
  let declarations = "";
  const { diagnostics: [problem] } = program.emit(program.getSourceFile(path), (_file, text) => declarations = text);
  if (problem === undefined) return declarations;
  throw new Error(`Cannot declare the types of ${path}: ${ts.flattenDiagnosticMessageText(problem.messageText, "\n")}`);
}

/** Links files of declarations, given by the names of their outputs, and drops what their exports do not need. */
export function bundleDeclarations(input: Record<string, string>): Promise<RollupBuild> {
  return rollup({ input, plugins: [dts()], external: /^node:/, logLevel: "silent" });
}

/** Returns the names that a module exports at run time. */
function valuesOf(program: ts.Program, path: string): string[] {
  const checker = program.getTypeChecker();
  const module = checker.getSymbolAtLocation(program.getSourceFile(path)!)!;
  return checker.getTypeOfSymbol(module).getProperties().map(({ name }) => name);
}

/** Marks each export that is not among `values` as a type. The bundler turns `export type { SomeClass }` into a value. */
export function withTypeMarks(declarations: string, values: readonly string[]): string {
  const mark = (specifier: string): string => {
    const words = specifier.trim().split(" ");
    const isRight = words[0] === "type" || values.includes(words.at(-1) ?? "");
    return isRight ? specifier : ` type ${specifier.trimStart()}`;
  };
  return declarations.replace(/(?<=^export \{)[^}]+/gm, (list) => list.split(",").map(mark).join(","));
}

/** Writes into `target` what these modules export, and what that needs. The rest would require Deno's or Node's types. */
export async function writeDeclarations(entryPoints: readonly string[], target: string): Promise<void> {
  const program = ts.createProgram(entryPoints.map((path) => join(rootPath, path)), compilerOptions);
  const work = await Deno.realPath(await Deno.makeTempDir({ prefix: "balsa-types-" }));
  try {
    declareFiles(program, entryPoints, work);
    const input = Object.fromEntries(
      entryPoints.map((path) => [path.replace(/\.ts$/, ""), join(work, declarationPath(path))]),
    );
    const bundle = await bundleDeclarations(input);
    await bundle.write({
      dir: target,
      preserveModules: true,
      preserveModulesRoot: work,
      entryFileNames: ({ name }) => `${name.replace(/\.d$/, "")}.d.ts`,
    });
  } finally {
    await Deno.remove(work, { recursive: true });
  }
  for (const path of entryPoints) {
    const values = valuesOf(program, join(rootPath, path));
    const file = join(target, declarationPath(path));
    fs.writeFileSync(file, withTypeMarks(fs.readFileSync(file, "utf8"), values));
  }
}
