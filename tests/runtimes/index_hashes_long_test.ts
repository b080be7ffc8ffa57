/** Replicas on different runtimes must keep the same indexes; see `index_hashes.ts`. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { oldest } from "../../tools/targets.ts";
import { bundleSuites } from "./bundle_suites.ts";

Deno.test("Deno, Node and Bun reach the same hashes for collections, also on awkward JSON", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await Deno.writeTextFile(`${cwd}/package.json`, '{ "type": "module" }');
  await bundleSuites(["index_hashes.ts"], cwd);
  const run = async (program: string, ...flags: string[]): Promise<string> => {
    const output = await new Deno.Command(program, { args: [...flags, "index_hashes.js"], cwd }).output();
    assert(output.success, new TextDecoder().decode(output.stderr));
    return new TextDecoder().decode(output.stdout);
  };
  const expected = await run(Deno.execPath(), "run", "--quiet", "-A");
  assertMatch(expected, /notAnObject[^]*^seed 6 /m);
  for (const runtime of [`node@${oldest.node}`, `bun@${oldest.bun}`]) {
    assertEquals(await run("npx", "--yes", "--prefer-offline", runtime), expected, runtime);
  }
});
