/**
 * Builds test programs for runtimes other than Deno.
 *
 * @module
 */
import { build } from "npm:esbuild@0.28.2";
import { forNode } from "../../tools/targets.ts";

/** Bundles files of this folder into `outdir`, with stand-ins for `Deno.test` and `@std/assert`. */
export async function bundleSuites(names: readonly string[], outdir: string): Promise<void> {
  await build({
    ...forNode,
    entryPoints: names.map((name) => `tests/runtimes/${name}`),
    outdir,
    inject: [...forNode.inject ?? [], "tests/runtimes/register.ts"],
    define: { ...forNode.define, "Deno.test": "register" },
    alias: { "@std/assert": "./without_jsr/std_assert/mod.ts" },
  });
}
