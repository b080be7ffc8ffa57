/**
 * `deno task check:types` type checks the source, the tools, the examples and the programs that the tasks run. Tests
 * are not type checked here. Those that make assertions about types are type checked by `types_long_test.ts`.
 *
 * @module
 */
import manifest from "../deno.json" with { type: "json" };
import { configFlags } from "./support/deno_config.ts";

// The recipes in JavaScript import packages that only `ecosystem/` installs.
const examples = "examples/**/*.ts";
const source = ["mod.ts", "raft", "kv", "mapreduce", "shell", "tools", examples, "without_jsr"];
const programs = JSON.stringify(manifest.tasks).match(/\btests\/[\w/]+\.ts\b/g) ?? [];
const config = await configFlags();

// The web pages are checked separately, because the DOM's types conflict with Deno's.
for (const paths of [[...source, ...programs], ["web"]]) {
  const args = ["check", "--quiet", ...config, ...paths];
  const { code } = await new Deno.Command(Deno.execPath(), { args }).spawn().status;
  if (code !== 0) Deno.exit(code);
}
