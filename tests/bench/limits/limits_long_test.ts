import { assertEquals, assertMatch } from "@std/assert";
import { Subprocess } from "../../support/subprocess.ts";

function benchLimits(pattern: string): Subprocess {
  return new Subprocess([Deno.execPath(), "task", "bench:limits", "--small", pattern], {
    cwd: new URL("../../..", import.meta.url),
  });
}

Deno.test("bench:limits: a cheap trial of each layer holds", async () => {
  await using run = benchLimits("store/key/|program/key/");
  const code = await run.exit(180_000);
  for (const name of ["store/key/plain", "store/key/sharded", "program/key/replicate"]) {
    assertMatch(run.printed, new RegExp(`${name} .* holds .* 1,000 keys of`));
  }
  assertEquals(code, 0, run.printed);
});

Deno.test("bench:limits: a pattern that matches nothing is wrong usage", async () => {
  await using run = benchLimits("no such trial");
  assertEquals(await run.exit(), 2, run.printed);
});
