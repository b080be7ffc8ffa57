/**
 * Loading a module creates no error. To find a position at the top level for the stack trace, V8 parses the whole module
 * again, which the code cache had saved. In a bundle that module is all of Balsa, and every start pays about 90 ms.
 */
import { assertEquals } from "@std/assert";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import manifest from "../../deno.json" with { type: "json" };
import { configFlags } from "../support/deno_config.ts";
import { slow } from "../support/slow.ts";
import { Subprocess } from "../support/subprocess.ts";

const root = new URL("../../", import.meta.url);

async function errorsOnImport(modules: readonly URL[], flags: readonly string[]): Promise<string[]> {
  const program = new URL("errors_on_import.ts", import.meta.url);
  await using child = new Subprocess([Deno.execPath(), "run", "-qA", ...flags, program, ...modules].map(String));
  assertEquals(await child.exit(120_000), 0, child.printed);
  return child.output.split("\n").filter((line) => line !== "");
}

slow.test("loading: no entry point creates an error", async () => {
  // The command loads its table on demand.
  const modules = [...Object.values(manifest.exports), "shell/cli/table.ts"].map((path) => new URL(path, root));
  assertEquals(await errorsOnImport(modules, await configFlags("shell")), []);
});

Deno.test("loading: the check finds each way to create an error", async () => {
  const lines = ["new Error();", "TypeError();", "new (class extends RangeError {})();", "AbortSignal.abort();"];
  using folder = mkdtempDisposableSync(join(tmpdir(), "balsa-loading-"));
  const module = pathToFileURL(join(folder.path, "errors.mjs"));
  await Deno.writeTextFile(module, lines.join("\n"));
  const places = await errorsOnImport([module], ["--no-config"]);
  assertEquals(places.map((place) => /errors\.mjs:(\d)/.exec(place)?.[1]), ["1", "2", "3", "4"]);
});
