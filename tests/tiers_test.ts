/** Checks that no test file falls between the tiers. */
import { assert, assertEquals } from "@std/assert";
import { existsSync, globSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gateTests, longestTests, untimedTests } from "./support/long_tests.ts";
import { slow } from "./support/slow.ts";

const root = fileURLToPath(new URL("../", import.meta.url));

Deno.test("tiers: every listed file exists", () => {
  const gone = [...gateTests, ...longestTests].filter((file) => !existsSync(root + file));
  const unmatched = untimedTests.filter((pattern) => globSync(pattern, { cwd: root }).length === 0);
  const advice = "Rename or remove these in tests/support/long_tests.ts";
  assertEquals([...gone, ...unmatched], [], advice);
});

async function filesOf(task: string): Promise<string[]> {
  const options = { args: ["task", "-q", task, "--list"], cwd: root };
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), options).output();
  assert(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout).trim().split("\n");
}

slow.test("tiers: the gate runs every quick and slow file, and together with test:weekly every test file", async () => {
  // The names that `deno test` takes for tests, anywhere in the repository.
  const all = globSync("**/{*_,*.,}test.{ts,tsx,mts,js,mjs,jsx}", { cwd: root, exclude: ["**/node_modules"] })
    .map((file) => file.replaceAll("\\", "/"));
  assert(all.includes("tests/tiers_test.ts"));
  const gate = await filesOf("test:gate");
  const weekly = await filesOf("test:weekly");

  const expected = [...all.filter((file) => !file.endsWith("_long_test.ts")), ...gateTests];
  assertEquals(expected.filter((file) => !gate.includes(file)), [], "The gate must run these files");
  assertEquals(all.filter((file) => !gate.includes(file) && !weekly.includes(file)), [], "No tier runs these files");
});
