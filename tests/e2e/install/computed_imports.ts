/**
 * webpack and Vite warn of an import whose path is computed, so the shipped modules have none.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";

/** Asserts that the modules directly in `folder` have no computed import. */
export function assertNoComputedImport(folder: string): void {
  const modules = [...Deno.readDirSync(folder)].filter(({ name }) => /\.c?js$/.test(name));
  const code = modules.map(({ name }) => Deno.readTextFileSync(join(folder, name))).join("\n");
  assert(code.includes("KvServer"), "the search must read the library");
  assertEquals(code.match(/\bimport\s*\((?!\s*["'])[^)]*\)/g) ?? [], []);
}
