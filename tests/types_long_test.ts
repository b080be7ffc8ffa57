/**
 * Tests normally run without the type checker. This test runs the type checker on the test files that make assertions
 * about types.
 */
import { assertEquals } from "@std/assert";
import { configFlags } from "./support/deno_config.ts";

const root = new URL("../", import.meta.url);

async function* testsIn(folder: string): AsyncGenerator<string> {
  for await (const { name, isDirectory } of Deno.readDir(new URL(folder, root))) {
    if (isDirectory) yield* testsIn(`${folder}${name}/`);
    else if (name.endsWith("_test.ts")) yield folder + name;
  }
}

Deno.test("types: every test with an expected type error passes the type checker", async () => {
  const files = (await Array.fromAsync(testsIn("tests/")))
    .filter((file) => /^\s*\/\/ @ts-expect-error/m.test(Deno.readTextFileSync(new URL(file, root))));
  assertEquals(files.includes("tests/raft/replicate/types_test.ts"), true);
  const args = ["check", "--quiet", ...await configFlags(), ...files];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd: root }).output();
  assertEquals(success, true, new TextDecoder().decode(stderr));
});
