/**
 * Tests that minified code still disposes of its resources. esbuild, which `deno bundle --minify` runs, inlines a
 * `using` variable whose only use begins the next statement, and drops the disposal. In such a place, write
 * `const file = open(); using _file = file;`.
 */
import { assert, assertEquals } from "@std/assert";
// Later versions have no such fault, but users still minify with this one.
import { stop, transform } from "npm:esbuild@0.25.12";
import { readdirSync, readFileSync } from "node:fs";
import { rootPath } from "../tools/targets.ts";

/** The minifier merges declarations. Compiled for a runtime without `using`, each resource is one call of a helper. */
async function countResources(source: string, minify: boolean): Promise<number> {
  const built = await transform(source, { loader: "ts", format: "esm", minify });
  const { code } = await transform(built.code, { target: "es2022" });
  return code.split("__using(").length - 1;
}

async function losesResource(source: string): Promise<boolean> {
  return await countResources(source, true) < await countResources(source, false);
}

Deno.test("minify: no source file loses a `using`", async () => {
  await using _esbuild = { [Symbol.asyncDispose]: stop };
  assert(await losesResource("export function f() { using file = open(); file.sync(); }"), "this esbuild has no fault");
  const paths = ["raft", "kv", "mapreduce", "shell", "web", "examples", "tools", "without_jsr"]
    .flatMap((folder) => readdirSync(rootPath + folder, { recursive: true }).map((name) => `${folder}/${name}`))
    .filter((path) => /\.[jt]s$/.test(path));
  assert(paths.includes("raft/backup/file.ts"));
  const affected: string[] = [];
  for (const path of paths) {
    const source = readFileSync(rootPath + path, "utf8");
    if (source.includes("using ") && await losesResource(source)) affected.push(path);
  }
  assertEquals(affected, []);
});
