/** Replicas on different runtimes must keep the same state; see `index_hashes.ts` and `snapshot_bytes.ts`. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { oldest } from "../../tools/targets.ts";
import { bundleSuites } from "./bundle_suites.ts";

/** Returns what a program prints on Deno, and checks that it prints the same on Node and Bun. */
async function sharedOutputOf(name: string): Promise<string> {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await Deno.writeTextFile(`${cwd}/package.json`, '{ "type": "module" }');
  await bundleSuites([`${name}.ts`], cwd);
  const run = async (program: string, ...flags: string[]): Promise<string> => {
    const output = await new Deno.Command(program, { args: [...flags, `${name}.js`], cwd }).output();
    assert(output.success, new TextDecoder().decode(output.stderr));
    return new TextDecoder().decode(output.stdout);
  };
  const expected = await run(Deno.execPath(), "run", "--quiet", "-A");
  for (const runtime of [`node@${oldest.node}`, `bun@${oldest.bun}`]) {
    assertEquals(await run("npx", "--yes", "--prefer-offline", runtime), expected, runtime);
  }
  return expected;
}

Deno.test("Deno, Node and Bun reach the same hashes for collections, also on awkward JSON", async () => {
  assertMatch(await sharedOutputOf("index_hashes"), /notAnObject[^]*^seed 6 /m);
});

Deno.test("Deno, Node and Bun reach the same hashes, charges and snapshots, before and after the switch", async () => {
  assertMatch(await sharedOutputOf("snapshot_bytes"), /^(legacy .+\n)(compact .+\n)\2\1\2\2$/);
});
