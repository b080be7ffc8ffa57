/**
 * webpack and Vite warn of an import whose path is computed, unless a comment tells them to ignore it. The shipped
 * modules are built without comments.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";

/** Asserts that each computed import in the modules directly in `folder` has the hints. */
export function assertHintsForBundlers(folder: string): void {
  const modules = [...Deno.readDirSync(folder)].filter(({ name }) => /\.c?js$/.test(name));
  const code = modules.map(({ name }) => Deno.readTextFileSync(join(folder, name))).join("\n");
  const imports = code.match(/\bimport\s*\((?!\s*["'])[^)]*\)/g) ?? [];
  assert(imports.length > 0, "the search must find the import of Deno's main module");
  assertEquals(imports.filter((call) => !call.includes("/* webpackIgnore: true */ /* @vite-ignore */")), []);
}
