/**
 * The recipes of `docs/install.md`, for `installation_long_test.ts` to run as they are written.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { blocksOf } from "../../docs/guide_blocks.ts";

/** How each recipe begins, in the order of the page. Give a new recipe a name here, and a test. */
const beginnings = {
  importFromUrl: "import ",
  runWithPermissions: "deno run ",
  importMap: '{\n  "imports"',
  links: '{ "links"',
  buildPackage: "deno task build:npm",
  npmTarball: "npm install ../",
  bunTarball: "bun add ",
  npmGit: "npm install --allow-git=root git+",
  program: "import ",
  commandFromUrl: "deno install ",
  commandFromNpm: "npm install --global ",
  completions: "source ",
};

const page = await Deno.readTextFile(new URL("../../../docs/install.md", import.meta.url));

const found = blocksOf(page).map(({ text }) => text.trimEnd());
const expected = Object.values(beginnings);
assertEquals(found.map((text, at) => text.slice(0, expected[at]?.length)), expected, "The recipes have changed");

/** The text of each recipe. */
export const recipes = Object.fromEntries(
  Object.keys(beginnings).map((name, at) => [name, found[at]]),
) as typeof beginnings;

const start = await Deno.readTextFile(new URL("../../../docs/start.md", import.meta.url));

/** The line that installs the command from a clone, to which the page refers. */
export const commandFromClone: string = /^deno task build:bundle.*/m.exec(start)![0];

/** Replaces the placeholder for a release's file server with the URL `origin`. */
export function servedFrom(origin: string, recipe: string): string {
  return recipe.replace(/https:\/\/example\.com\/balsa(?:\/[\d.]+)?/, origin).replace(
    "example.com",
    new URL(origin).host,
  );
}
