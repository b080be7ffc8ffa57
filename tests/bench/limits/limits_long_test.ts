import { assertEquals, assertMatch } from "@std/assert";
import { Subprocess } from "../../support/subprocess.ts";

function benchLimits(pattern: string): Subprocess {
  return new Subprocess([Deno.execPath(), "task", "bench:limits", pattern], {
    cwd: new URL("../../..", import.meta.url),
  });
}

Deno.test("bench:limits: a cheap trial of each layer passes its checks", async () => {
  await using run = benchLimits("store/key/|program/key/");
  const code = await run.exit(180_000);
  // A row shows its load only if the trial's checks have passed.
  for (const name of ["store/key/plain", "store/key/sharded", "program/key/replicate"]) {
    assertMatch(run.printed, new RegExp(`${name} .* 1,000 keys of`));
  }
  // A busy machine can cause an election, which fails a row.
  assertEquals(code, run.output.includes("FAILS") ? 1 : 0, run.printed);
});

Deno.test("bench:limits: a pattern that matches nothing is wrong usage", async () => {
  await using run = benchLimits("no such trial");
  assertEquals(await run.exit(), 2, run.printed);
});
